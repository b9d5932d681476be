"""Faults on single links of a cluster in Docker, and what remains of them after the harness was killed."""

import signal

import pytest

from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.links import LINKS
from tests.support.docker.shell import LOAD, QUICK, cleaning, wait_until

pytestmark = pytest.mark.long

SCENARIO = """
scenario = 1
workload = "set"
client = "client-go"
client-anomalies = "ignore"
time-limit = "10m"
faults = [
  { at = "1s", for = "1s", kind = "network", on = "clients", to = "stores", loss_ppm = 100000, kbit = 2000 },
  { at = "1s", for = "1s", kind = "network", on = "kv3", to = "pds", loss_ppm = 100000, delay_ms = 30, kbit = 900 },
  { at = "2s", kind = "partition", on = "kv1", to = "kv2", direction = "out" },
  { at = "2s", kind = "network", on = "kv2", to = "kv3", direction = "out", loss_ppm = 300000 },
  { at = "2s", kind = "network", on = "kv2", to = "kv1", direction = "out", kbit = 1000 },
  { at = "2s", kind = "delay", on = "kv3", to = "kv1", direction = "out", delay_ms = 80 },
  { at = "2s", kind = "delay", on = "stores", to = "clients", direction = "out", delay_ms = 50 },
  { at = "5s", kind = "partition", on = "clients", to = "pds" },
]
"""
ENTRIES = 8 + 2  # of the nemesis with evidence: all starts, and two stops


@cleaning
def test_each_kind_of_link_is_measured_and_heals_after_a_kill(shell):
    up = shell.run("cluster", "up", "--name", "links", "--pd", "1", "--kv", "3", *QUICK, *shell.images)
    assert up.returncode == 0, up.stderr

    def is_injected():
        files = shell.folder.glob("runs/set/*seed*/history.jsonl")
        return sum(file.read_text().count('"evidence":') for file in files) >= ENTRIES

    (shell.folder / "links.toml").write_text(SCENARIO)
    process = shell.start("run", "--scenario", "links.toml", "--cluster", "docker:links", *LOAD)
    wait_until(is_injected, process)
    process.kill()
    _, err = process.communicate()
    assert process.returncode == -signal.SIGKILL, err
    (folder,) = shell.folder.glob("runs/set/*seed*")
    faults = faults_of(History.load(folder))
    assert all(fault.verified for fault in faults)
    assert [fault.removal_verified for fault in faults if fault.healed] == [True, True]
    measured = {fault.measured[LINKS][0]: fault.measured for fault in faults if not fault.healed}
    assert measured["kv1>kv2"]["during"]["datagrams"] == 0 < measured["kv1>kv2"]["spared"]["datagrams"]
    assert measured["kv2>kv3"]["named"]["lost"] > 0
    assert measured["kv2>kv1"]["kbit"] == {"kv2>kv1": 1000}
    assert measured["kv3>kv1"]["named"]["fastest_ns"] >= 80_000_000
    assert shell.in_force("links") == [
        "kv2 drops all packets from kv1",
        "kv2 sends through htb",
        "kv3 drops 30 % of the packets from kv2",
        "kv1 has rules that delay packets by up to 80 ms",
    ]
    healed = shell.run("cluster", "heal", str(folder))
    assert healed.returncode == 0, healed.stdout + healed.stderr
    assert shell.in_force("links") == []
