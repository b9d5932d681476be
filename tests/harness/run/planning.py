"""Fixtures that save tests the start of other processes, and make their plans the same on every machine."""

import pytest

from quorumquake.cluster.linux.clock.tracer import Tracer
from quorumquake.harness.campaigns import batch
from quorumquake.harness.campaigns.workers import ThisThread


@pytest.fixture(autouse=True)
def machine_for_plans(request, monkeypatch, tmp_path_factory):
    """No engine answers, and clocks can be changed. Each plan would try that on a new process."""
    if not request.node.get_closest_marker("servers"):
        monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path_factory.getbasetemp()}/none")
        monkeypatch.setattr(Tracer, "try_out", lambda _: None)


@pytest.fixture
def runs_here(monkeypatch):
    """Carry out the runs of a gate or of ``--repeat`` in this process."""
    monkeypatch.setattr(batch, "workers_of", lambda *_: [ThisThread()])
