"""The faults of the clients on a cluster in Docker."""

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import INVOKE, NEMESIS, OK
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from tests.support.docker.shell import TWO_NODES

pytestmark = pytest.mark.long

SCENARIO = """
scenario = 1
workload = "set"
cluster = "docker"
client = "client-go"
client-anomalies = "ignore"
faults = [
  { name = "a", at = "1s", kind = "lost-reply" },
  { name = "b", after = "a", kind = "commit-deadline" },
  { name = "c", after = "b", at = "2s", kind = "client-partition", on = "kv1", for = "2s" },
  { after = "c", at = "2s", kind = "client-partition", on = "pds", for = "2s" },
]
"""


def test_each_fault_is_verified_and_no_operation_gets_past_a_partition(shell):
    (shell.folder / "faults.toml").write_text(SCENARIO)
    ran = shell.run_with_retries("run", "--scenario", "faults.toml", *TWO_NODES, *shell.images)
    assert ran.returncode == ExitCode.VALID, ran.stdout + ran.stderr  # so each nemesis has a verified fault
    history = History.load(shell.newest().path)
    ops = list(history.ops())
    assert any("commit_deadline_us" in (op.ext or {}) for op in ops)
    steps = [op for op in ops if op.process == NEMESIS and op.f.endswith("client-partition")]
    for started in (op for op in steps if op.f.startswith("start-") and "evidence" in op.value and not op.error):
        stops = next(op for op in steps if op.index > started.index and op.f.startswith("stop-"))
        inside = ops[started.index : stops.index]
        begun = {op.index for op in inside if op.type == INVOKE and op.process != NEMESIS}
        assert [op for op in inside if op.type == OK and history.pair[op.index] in begun] == []
    assert all(fault.removal_verified for fault in faults_of(history) if fault.lasting and fault.verified)
    assert shell.clusters() == []
