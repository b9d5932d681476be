"""Idle regions in Docker. The stand-in cannot ingest, so only a real TiKV gets data."""

import json

import pytest

from quorumquake.harness.history.history import History
from quorumquake.harness.records.leaders import LEADERS
from tests.support.docker.shell import SMALLEST

pytestmark = pytest.mark.long


def test_a_run_settles_and_sees_none_of_the_preloaded_regions(shell):
    options = ("--nemesis", "none", "--time-limit", "2", "--kv", "1", "--client", "client-go", *shell.images, *SMALLEST)
    done = shell.run("run", "register", "--cluster", "docker", "--preload", "120-regions", "--probes", *options)
    folder = shell.newest()
    assert json.loads(folder.spec.read_text())["description"].get("preload") == "120 empty regions", done.stderr
    assert "120 empty regions" in folder.report.read_text()
    assert 1 < len({each.what for each in LEADERS.read(folder)}) < 60
    settled = [op.value for op in History.load(folder.path).ops() if op.f == "settle"][-1]
    assert 0 < settled["regions"] < 60
    assert not settled.get("unsettled")
    assert shell.clusters() == []
