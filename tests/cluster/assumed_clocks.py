"""A fixture for the ``conftest.py`` of folders whose tests plan many runs in Docker."""

import pytest

from quorumquake.cluster.linux.clock.tracer import Tracer


@pytest.fixture(autouse=True)
def assumed_clocks(request, monkeypatch):
    """Skip the trial on a new process, which takes most of the time of a plan. tests/cluster/linux has it."""
    if not request.node.get_closest_marker("servers"):
        monkeypatch.setattr(Tracer, "try_out", lambda _: None)
