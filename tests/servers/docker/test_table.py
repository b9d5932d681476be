"""The workload `table` on the stand-in, whose coprocessor is that of TiDB's own mock store."""

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.records.table.keys import TABLE_PREFIX
from tests.support.docker.shell import SMALLEST

pytestmark = pytest.mark.long


def test_selects_are_judged_and_traced(shell):
    done = shell.run_with_retries(
        "run", "table", "--cluster", "docker", "--client", "client-go", "--kv", "1", "--nemesis", "none",
        "--time-limit", "5", "--workload-opt", "accounts=40", *SMALLEST, *shell.images,
    )  # fmt: skip
    assert done.returncode == ExitCode.VALID, done.stdout + done.stderr
    (details,) = (each["details"] for each in shell.results()["verdicts"] if each["checker"] == "table")
    assert details["answers"] > sum(details["selects"].values()) > 0  # several regions
    assert "lookup" not in details["selects"]  # the stand-in is too old
    assert "in-memory engine" in " ".join(done.stdout.split()).partition("not tested:")[2]
    traced = RequestTrace(shell.newest()).between(0, 1 << 62)
    assert any(each.type == "Cop" and each.start.startswith(TABLE_PREFIX) for each in traced)
    assert any(each.type == "Prewrite" and each.keys for each in traced)
