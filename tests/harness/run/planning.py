"""Lets the tests without servers plan runs in Docker quickly, and in the same way on every machine."""

import pytest

from quorumquake.cluster.linux.clock.tracer import Tracer


@pytest.fixture(autouse=True)
def machine_for_plans(request, monkeypatch, tmp_path_factory):
    """No engine answers, and clocks can be changed. Each plan would try that on a new process."""
    if not request.node.get_closest_marker("servers"):
        monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path_factory.getbasetemp()}/none")
        monkeypatch.setattr(Tracer, "try_out", lambda _: None)
