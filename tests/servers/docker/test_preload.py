"""Idle regions in Docker. The stand-in cannot ingest, so only a real TiKV gets data."""

import json

import pytest

from quorumquake.cluster.tikv import releases
from quorumquake.harness.history.history import History
from quorumquake.harness.records.leaders import LEADERS
from tests.support.docker.shell import SMALLEST

pytestmark = pytest.mark.long


def support_the_stand_in():
    releases.OLDEST = (2, 0, 0)


def test_a_run_on_a_supported_release_settles_and_sees_none_of_the_preloaded_regions(shell):
    options = ("--nemesis", "none", "--time-limit", "2", "--kv", "1", "--client", "client-go", *shell.images, *SMALLEST)
    done = shell.run(
        "run", "register", "--cluster", "docker", "--preload", "120-regions", *options, prepare=support_the_stand_in
    )
    folder = shell.newest()
    assert json.loads(folder.spec.read_text())["description"].get("preload") == "120 empty regions", done.stderr
    assert "120 empty regions" in folder.report.read_text()
    assert 1 < len({each.what for each in LEADERS.read(folder)}) < 60
    settled = [op.value for op in History.load(folder.path).ops() if op.f == "settle"][-1]
    assert 0 < settled["regions"] < 60
    assert not settled.get("unsettled")
    verdicts = {each["checker"]: each["valid"] for each in shell.results()["verdicts"]}
    assert (verdicts["settling"], verdicts["progress"]) == (True, True)  # the probes are a default
    assert shell.clusters() == []
