"""Missing writes excuse other anomalies only if the client library is known to drop writes."""

import pytest

from quorumquake.checkers.client_library import DroppedWrites, excuse
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import READBACK, Op
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.history import History


@pytest.mark.parametrize(("client", "valid"), [("tikv-client", "unknown"), ("client-go", False)])
def test_only_a_client_that_drops_writes_is_an_excuse(client, valid):
    calls = [("txn", [["append", 1, 1]], [["append", 1, 1]]), (READBACK, {"of": 1}, {"of": 1, "missing": [1]})]
    ops = [
        Op(0, 0, 0, type_, f, value)
        for f, *values in calls
        for type_, value in zip(("invoke", "ok"), values, strict=True)
    ]
    found = [DroppedWrites().check(History.from_ops(ops), CheckContext(client=client)), Verdict("other", valid=False)]
    excuse(found)
    assert [verdict.valid for verdict in found] == [valid, valid]
