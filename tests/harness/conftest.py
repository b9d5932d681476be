"""What the tests of the harness leave out when they only plan runs on real clusters."""

import pytest

from quorumquake.cluster.linux.clock.tracer import Tracer


@pytest.fixture(autouse=True)
def _untried_clocks(request, monkeypatch):
    """Each plan of a run in Docker would start a process and change its clocks, to see whether that works here."""
    if not request.node.get_closest_marker("servers"):
        monkeypatch.setattr(Tracer, "try_out", lambda _: None)
