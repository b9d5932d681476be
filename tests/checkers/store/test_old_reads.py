"""Verdicts on reads of old snapshots, by what the history says of the safe point."""

import pytest

from quorumquake.harness.core.op import Op
from quorumquake.harness.history.history import History
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.run.stored import judge
from quorumquake.workloads.parts.registry import make_workload

UNCONFIRMED = {"unconfirmed_ts": 50}
ADD = ("add", 1, "ok", 1, None, {})
READ = ("read", None, "ok", [1], None, {})
LOST_READ = ("read", None, "ok", [], None, {})
DROPPED = ("readback", {"of": 0}, "fail", {"of": 0}, ["below-safe-point", "..."], {})


def readback(ext, missing=(1,)):
    return "readback", {"of": 0}, "ok", {"of": 0, "missing": list(missing)}, None, ext


def lost_value(ext):
    return "readback", {"of": 0}, "fail", {"of": 0}, ["lost-value", "DefaultNotFound"], ext


def judged(*calls, client="client-go", **more):
    ops = []
    for f, value, outcome, result, error, ext in calls:
        ops += [Op(0, len(ops), 0, "invoke", f, value), Op(0, len(ops) + 1, 0, outcome, f, result, error, ext=ext)]
    spec = make_spec("set", cluster="pd://127.0.0.1:2379", nemesis="none", client=client)
    history = History.from_ops(ops, make_workload("set", spec.workload_options, "t").encoder())
    return judge(history, spec, **{"is_part": True} | more)


@pytest.mark.parametrize(
    ("calls", "valid"),
    [
        ([readback({})], False),  # of an older version
        ([readback({"safe_point": 50})], False),
        ([readback(UNCONFIRMED)], "unknown"),
        ([readback(UNCONFIRMED, missing=())], True),
        ([readback(UNCONFIRMED), readback({"safe_point": 50}, missing=())], False),
        ([readback(UNCONFIRMED), readback({"safe_point": 51}, missing=())], "unknown"),
        ([readback({"safe_point": 0}, missing=()), readback(UNCONFIRMED)], "unknown"),
        ([LOST_READ, readback(UNCONFIRMED)], False),
        ([lost_value({})], True),  # of an older version
        ([lost_value({"safe_point": 50})], False),
        ([lost_value(UNCONFIRMED)], "unknown"),
        ([DROPPED], True),
    ],
)
def test_an_anomaly_that_rests_only_on_unconfirmed_reads_is_unknown(calls, valid):
    results = judged(ADD, READ, *calls)
    assert results.valid == valid
    assert valid != "unknown" or any("PD did not reveal the safe point" in each.note for each in results.verdicts)


def test_only_confirmed_readbacks_are_counted_as_anomalies():
    results = judged(ADD, READ, readback({"safe_point": 0}), readback(UNCONFIRMED))
    assert (results.valid, results.counts()) == (False, {"half-commit": 1})


def test_a_check_that_is_stopped_has_not_reported_such_an_anomaly():
    reports = []
    judged(ADD, READ, readback(UNCONFIRMED), report=reports.append)
    assert {each.valid for each in reports} == {"unknown"}


def test_dropped_readbacks_are_counted_and_excuse_nothing():
    results = judged(ADD, LOST_READ, DROPPED, DROPPED, client="tikv-client", is_part=False)
    assert results.valid is False
    assert any(text.startswith("2 reads of old snapshots were dropped") for text in results.warnings)
