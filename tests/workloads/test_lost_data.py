"""The own checkers of workloads, the only ones on SQL: a lost write counts, one of unknown outcome does not."""

import pytest

from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.registry import make_workload, workload_options
from tests.checkers.collections.writing import Writer

FINAL = {"final": True}


def found(name, *steps, **options):
    """Return the anomalies of steps: f, value, result, outcome (None: it never ends), and notes."""
    writer = Writer()
    for process, (f, value, result, outcome, *notes) in enumerate(steps):
        writer.begin(process, f, value)
        if outcome:
            writer.end(process, result, outcome).ops[-1].ext = dict(*notes)
    history = History.from_ops(writer.ops, PlainEncoder())
    checkers = make_workload(name, workload_options(name, options), "t").checkers()
    return {name for checker in checkers[:-2] for name in checker.check(history, CheckContext()).counts}


def outcomes(anomaly, *, if_there):
    """Each outcome of a write, and whether a read may find its effect (or miss it)."""
    wrong = "fail" if if_there else "ok"
    return [(outcome, if_there, {anomaly} if outcome == wrong else set()) for outcome in ("ok", "fail", "info", None)]


def cases(lost, failed):
    table = [*outcomes(lost, if_there=False), *outcomes(failed, if_there=True)]
    return pytest.mark.parametrize(("outcome", "is_there", "anomalies"), table)


@cases("lost-payment", "refused-but-executed")
def test_a_payment_of_the_escrow(outcome, is_there, anomalies):
    payment = {"id": 1, "from": 0, "to": 1, "amount": 5, "state": "cancelled"}
    read = {"accounts": [[1000, 0]] * 2, "payments": [payment] * is_there}
    assert found("escrow", ("pay", payment, None, outcome), ("read", None, read, "ok")) == anomalies


@cases("lost-payment", "refused-but-executed")
def test_an_order_whose_first_attempt_failed(outcome, is_there, anomalies):
    order, answer = [1, 0, 5], [1, 0, 5, 1]
    read = {"accounts": [[5 * is_there, int(is_there)]], "orders": [answer] * is_there}
    attempts = ("pay", order, None, "fail"), ("pay", order, answer, outcome)
    assert found("idempotent", *attempts, ("read", None, read, "ok")) == anomalies


@cases("lost-row", "unexpected")
def test_a_row(outcome, is_there, anomalies):
    write = ("batch", {"rows": [1]}, {"rows": [1], "acknowledged": [1] * (outcome == "ok")}, outcome)
    assert found("ingest", write, ("read", None, [1] * is_there, "ok")) == anomalies


@cases("oversold", "wrong-stock")
def test_a_sale(outcome, is_there, anomalies):
    sale = ("sell", 0, [0, [1, 20]] if outcome == "ok" else None, outcome)
    assert found("cache", sale, ("read", None, [[int(is_there), 20]], "ok", FINAL)) == anomalies


@cases("wrong-stock", "wrong-stock")
def test_a_delivery(outcome, is_there, anomalies):
    read = ("read", None, [[0, 40 if is_there else 20]], "ok", FINAL)
    assert found("cache", ("deliver", 0, None, outcome), read) == anomalies


def transfer(outcome):
    return "transfer", [0, 1, 5], None, outcome, {"commit_ts": 10} if outcome == "ok" else {}


def snapshot(ts, is_there):
    return "read", {"ts": ts}, {"ts": ts, "balances": [95, 105] if is_there else [100, 100]}, "ok"


@cases("wrong-balance", "wrong-balance")
def test_a_transfer_in_an_old_snapshot(outcome, is_there, anomalies):
    assert found("time-travel", transfer(outcome), snapshot(10, is_there), accounts=2) == anomalies


def test_a_snapshot_has_no_later_transfer():
    assert found("time-travel", transfer("ok"), snapshot(9, False), accounts=2) == set()
    assert found("time-travel", transfer("ok"), snapshot(9, True), accounts=2) == {"wrong-balance"}
    assert found("time-travel", snapshot(10, True), transfer("info"), accounts=2) == {"wrong-balance"}


@cases("wrong-replica", "wrong-replica")
@pytest.mark.parametrize(("change", "changed"), [([[0], [], 2], [[0, 2]]), ([[], [0], 2], [])])
def test_a_change_on_all_replicas(outcome, is_there, anomalies, change, changed):
    first = ("change", [[0], [], 1], None, "ok", {"commit_ts": 5})
    second = ("change", change, None, outcome, {"commit_ts": 7} if outcome == "ok" else {})
    late = ("change", [[0], [], 3], None, "ok", {"commit_ts": 8})
    compare = ("compare", None, {"replica": 0, "ts": 7, "data": changed if is_there else [[0, 1]]}, "ok")
    assert found("replicas", second, first, late, compare) == anomalies


@pytest.mark.parametrize(
    ("name", "read"),
    [
        ("cache", [None]),
        ("escrow", {"accounts": [None], "payments": []}),
        ("idempotent", {"accounts": [None], "orders": []}),
        ("ledger", {"accounts": [None], "log": []}),
        ("withdraw", [None]),
    ],
)
def test_an_absent_account_is_lost_unless_the_read_may_be_older_than_the_set_up(name, read):
    assert found(name, ("read", None, read, "ok", FINAL)) == {"lost-key"}
    assert found(name, ("stale-read", None, read, "ok")) == set()


def backup(number, saved, restored, outcome="ok", accounts=2):
    one, other = ({"accounts": 2, "total": 200, "sha256": each} for each in (saved, restored))
    result = {"ts": 1, "saved": one, "restored": other | {"accounts": accounts}}
    return "backup", number, result if outcome == "ok" else None, outcome


@pytest.mark.parametrize(
    ("steps", "is_wrong"),
    [
        ([transfer("info"), backup(0, "b", "b"), backup(0, "a", "mixed")], False),
        ([transfer("info"), backup(0, "", "", "info"), backup(0, "a", "mixed")], False),
        ([transfer("ok"), backup(0, "", "", "info"), backup(0, "a", "mixed")], True),
        ([transfer("info"), backup(0, "", "", "fail"), backup(0, "a", "mixed")], True),
        ([transfer("info"), backup(0, "a", "a"), backup(0, "a", "mixed")], True),
        ([transfer("info"), backup(1, "b", "b"), backup(0, "a", "mixed")], True),
        ([transfer("info"), backup(0, "a", "mixed"), backup(0, "b", "b")], True),
        ([transfer("info"), backup(0, "b", "b"), backup(0, "a", "mixed", accounts=1)], True),
    ],
)
def test_a_copy_may_differ_only_if_another_backup_restored_other_data_there(steps, is_wrong):
    assert found("backup", *steps, accounts=2) == ({"wrong-restore"} if is_wrong else set())
