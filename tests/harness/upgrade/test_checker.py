"""The verdict about a rolling upgrade."""

import pytest

from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import INFO, INVOKE, NEMESIS, Op
from quorumquake.harness.history.history import History
from quorumquake.harness.upgrade.feature import FAILED, Upgraded


def judge(*steps):
    """Judge the upgrade of two nodes; each step is a node, and why it failed or None, and what was measured then."""
    ops = [Op(0, 0, 0, INVOKE, "read")]
    for number, (node, error, measured) in enumerate(steps, 1):
        value = {"id": number, "node": node, "from": "v1", "to": "v2"}
        ops.append(Op(len(ops), 2 * number, NEMESIS, INFO, "upgrade", value))
        evidence = {"verified": error is None, "measured": measured or {}}
        done = {**value, "targets": [] if measured is None else [node], "evidence": evidence}
        ops.append(Op(len(ops), 2 * number + 1, NEMESIS, INFO, "upgrade", done, error))
    return Upgraded("v1", "v2", 2).check(History.from_ops(ops), CheckContext())


KV1 = ("kv1", None, {"version": "2"})


def test_an_upgrade_of_all_nodes_is_valid():
    verdict = judge(KV1, ("kv2", None, {"version": "2"}))
    assert (verdict.valid, verdict.note) == (True, "")
    assert [step["node"] for step in verdict.details.pop("steps")] == ["kv1", "kv2"]
    assert verdict.details == {"from": "v1", "to": "v2", "nodes": 2, "upgraded": ["kv1", "kv2"]}


@pytest.mark.parametrize(
    ("steps", "facts"),
    [
        ((), ["0 of 2"]),
        ((KV1,), ["1 of 2"]),
        ((KV1, ("kv2", "kv1 must serve first", None)), ["next one", "kv1 must serve first"]),
        ((KV1, ("kv2", "it gives up", {"cause": "other", "lines": ["No space left"]})), ["kv2: it gives up"]),
    ],
)
def test_an_incomplete_upgrade_is_unknown(steps, facts):
    verdict = judge(*steps)
    assert (verdict.valid, verdict.anomalies) == ("unknown", [])
    assert all(fact in verdict.note for fact in facts)


def test_a_new_server_that_panics_whenever_it_starts_is_an_anomaly():
    verdict = judge(KV1, ("kv2", "it gives up", {"cause": "crash", "lines": ["[FATAL] no such format", "..."]}))
    assert verdict.valid is False
    (anomaly,) = verdict.anomalies
    assert (anomaly.name, anomaly.start_ns, anomaly.end_ns) == (FAILED, 4, 5)
    assert all(fact in anomaly.explanation for fact in ("kv2", "v2", "no such format"))
