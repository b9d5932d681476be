"""What the harness concludes from the verdicts of checkers."""

import pytest

from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.history.history import History
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.run.stored import judge
from quorumquake.workloads.parts.registry import make_workload

LOST = [("add", 1, 1), ("read", None, []), ("readback", {"of": 0}, {"of": 0, "missing": ["1"]})]


@pytest.mark.parametrize(("seen", "valid"), [(3, "unknown"), (2, False)])
def test_an_anomaly_that_the_client_library_may_explain_is_never_reported_as_one(seen, valid):
    """Not in the intermediate results either, which count if the check is stopped."""
    spec = make_spec("set", cluster="pd://127.0.0.1:1", client="tikv-client", nemesis="none", seed=1)
    ops = []
    for f, asked, answer in LOST[:seen]:
        ops += [Op(0, 0, 0, INVOKE, f, asked), Op(0, 0, 0, OK, f, answer)]
    history = History.from_ops(ops, make_workload("set", spec.workload_options, "test").encoder())
    reported = []
    results = judge(history, spec, report=reported.append)
    assert results.valid == valid
    assert any(each.valid is False for each in reported) == (valid is False)
