"""One run with the faults of processes, networks, clocks, PD and clients, on three members of PD and three stores."""

import re

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import HEAL_ALL
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.reports.servers.series import read_series
from tests.support.docker.shell import SMALL

# Each step follows another one, and the run ends after the last. So the speed of the machine does not matter.
# tikv-client could drop a part of a commit of unknown outcome. Such commits are not read back.
SCENARIO = """
scenario = 1
workload = "bank"
cluster = "docker"
client = "client-go"
client-anomalies = "ignore"
faults = [
  { name = "a", at = "1s", kind = "client-kill" },
  { name = "b", after = "a", kind = "pd-transfer" },
  { name = "c", after = "b", for = "2s", kind = "clock-skew", on = "kv1", offsets_ms = -60000 },
  { name = "d", after = "c", for = "1s", kind = "clock-drift", on = "kv2", ppm = 20000 },
  { name = "e", after = "d", for = "1s", kind = "network", on = "kv3", loss_ppm = 100000 },
  { name = "f", after = "e", for = "5s", kind = "partition", on = "most-leaders" },
  { name = "g", after = "f", at = "2s", for = "2s", kind = "pause", on = "kv2" },
  { name = "h", after = "g", at = "2s", for = "1s", kind = "kill", on = ["kv1", "pd-follower"] },
  { name = "i", after = "h", at = "2s", for = "1s", kind = "stop", on = "kv3" },
  { after = "i", at = "2s", kind = "rolling-restart", on = "kv2" },
]
"""
STORES, PDS = {"kv1", "kv2", "kv3"}, {"pd1", "pd2", "pd3"}


@pytest.mark.figures
def test_the_bank_survives_faults_that_are_verified_and_undone(shell):
    (shell.folder / "faults.toml").write_text(SCENARIO)
    done = shell.run_with_retries("run", "--scenario", "faults.toml", *SMALL, *shell.images)
    assert done.returncode == ExitCode.VALID, done.stdout + done.stderr
    assert shell.clusters() == []

    folder = shell.newest()
    history = History.load(folder.path)
    assert {fault.kind for fault in faults_of(history) if fault.verified} == set(
        re.findall(r'kind = "(.+?)"', SCENARIO)
    )
    healing = [op for op in history.nemesis_ops() if op.f == HEAL_ALL][-1]  # repeats removals that were not verified
    assert healing.value["evidence"]["verified"]
    assert "this release is too old for the check for stalls" in shell.results()["warnings"]

    series = read_series(folder)
    assert series.views.keys() == STORES
    assert series.measures["cpu"].keys() == series.measures["memory"].keys() == STORES | PDS
    assert series.busy
    assert series.pd_leaders
    logs = list(folder.logs.glob("*.log"))
    assert {path.stem for path in logs} == STORES | PDS
    assert all(re.match(rb"\d{4}-\d\d-\d\dT[\d:.]+Z ", path.read_bytes()) for path in logs)
