"""The checker of the change feed, on records that the tests write: what TiKV may do, and what it may not."""

import itertools
from collections import defaultdict

import msgspec
import pytest

from quorumquake.checkers.feed.checker import FeedChecker
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.history import History
from quorumquake.harness.records.commits import (
    END,
    Attempt,
    Began,
    Complete,
    Outcome,
    Read,
    SafePoint,
    Stuck,
    Tick,
    brief,
)
from quorumquake.harness.records.feed import FEED, Closed, Opened, Received, Row

HISTORY = History.from_ops([Op(0, 1, 0, INVOKE, "write", 1), Op(1, 2, 0, OK, "write", 1, ext={"start_ts": 20})])
READY = Row("initialized")
TRIED = Attempt(20, {"a": "new"})
ACKED = Outcome(20, 30)
PREWRITE = Row("prewrite", "a", 20, value="new", old_value="old")
HEARTBEAT = Row("prewrite", "a", 20, old_value="old")
COMMIT = Row("commit", "a", 20, 30)
WHOLE = Row("committed", "a", 20, 30, value="new", old_value="old")
changed = msgspec.structs.replace


def opened(number, checkpoint, start="", end=END, **more):
    return Opened(number, start, end, checkpoint, 7, "kv1", **more)


def record(*steps, values=None, is_main_phase=True):
    """A row, or a number for a resolved timestamp, goes to the subscription that was opened last."""
    numbers = defaultdict(itertools.count)
    entries = [Began(10, values or {"a": "old"}, "qq/")]
    current = 0
    for step in (opened(0, 10), *steps, Tick(10_000 * SECOND, 0, is_main_phase), Complete()):
        current = step.subscription if isinstance(step, Opened) else current
        if isinstance(step, Row):
            entries.append(Received(current, next(numbers[current]), [step]))
        elif isinstance(step, int):
            entries.append(Received(current, next(numbers[current]), [], step))
        else:
            entries.append(step)
    return [msgspec.json.encode(entry) + b"\n" for entry in entries]


def judge(lines, total=None):
    return FeedChecker(FEED.parse(lines), total).check(HISTORY, CheckContext())


ALLOWED = {
    "two phases": [READY, PREWRITE, COMMIT, ACKED, 30],
    "acknowledged after it was resolved": [READY, WHOLE, 40, ACKED],
    "unknown outcome": [READY, WHOLE, Read(29, {"a": "old"}), Read(30, {"a": "new"}, "", END), 40],
    "commit before the scan's prewrite": [ACKED, COMMIT, PREWRITE, READY, 40],
    "heartbeat before the scan's prewrite": [ACKED, HEARTBEAT, COMMIT, PREWRITE, READY, 40],
    "heartbeat after the prewrite": [ACKED, READY, PREWRITE, HEARTBEAT, COMMIT, 40],
    "commit that the scan has too": [ACKED, COMMIT, WHOLE, READY, 40],
    "repeats": [ACKED, READY, PREWRITE, COMMIT, 40, COMMIT, WHOLE],
    "resolved timestamp falls back": [ACKED, READY, WHOLE, 40, 15],
    "resolved before the scan ends": [ACKED, 40, READY, WHOLE, 40],
    "split": [ACKED, READY, 15, opened(1, 15, "b"), READY, 40, opened(2, 12, "", "b"), WHOLE, READY, 40],
    "late start at the commit": [ACKED, READY, WHOLE, 40, opened(1, 30, is_late=True), READY, 40],
    "read below the safe point": [ACKED, READY, WHOLE, 40, SafePoint(40), Read(25, {"a": ""})],
    "insert and delete": [READY, WHOLE, Attempt(21, {"b": ""}, ["b"]), Outcome(21, 31), 40],
    "late commit of the set-up": [READY, Row("committed", "b", 5, 11, value="x"), Read(12, {"b": "x"}), 40],
}


@pytest.mark.parametrize("case", ALLOWED)
def test_what_tikv_does_not_promise_is_no_anomaly(case):
    verdict = judge(record(TRIED, *ALLOWED[case]))
    assert (verdict.valid, verdict.anomalies, verdict.note) == (True, [], "")
    assert verdict.details["judged"] == 1


@pytest.mark.parametrize(
    ("steps", "name", "words"),
    [
        ([ACKED, 30], "missing-write", "never came"),
        ([PREWRITE, 40, COMMIT], "missing-write", "only after the resolved timestamp 40"),
        ([COMMIT, 40], "missing-write", "without a prewrite"),
        ([PREWRITE, Row("rollback", "a", 20), COMMIT, 40], "missing-write", "without a prewrite"),
        ([WHOLE, 40, opened(1, 29, is_late=True), READY, 40], "missing-write", "subscription 1 (region 7 on kv1)"),
        ([ACKED, opened(1, 10, "", "b"), READY, 40], "missing-write", "key a"),
        ([Attempt(21, {"a": "new", "b": ""}), changed(WHOLE, start_ts=21), 40], "missing-write", "delete of key b"),
        ([Outcome(20, 0), WHOLE, 40], "phantom-write", "failed"),
        ([WHOLE, 40, Outcome(20, 0)], "phantom-write", "failed"),
        ([changed(WHOLE, key="b"), 40], "phantom-write", "no client"),
        ([changed(WHOLE, start_ts=21), 40], "phantom-write", "no client"),
        ([HEARTBEAT, COMMIT, 40], "wrong-write", "with no value"),
        ([Outcome(20, 31), WHOLE, 40], "wrong-write", "committed at 31"),
        ([WHOLE, Outcome(20, 31), 40], "wrong-write", "committed at 31"),
        ([WHOLE, changed(WHOLE, old_value="older"), 40], "wrong-old-value", "older"),
        ([Read(35, {"a": "new"}), 40], "wrong-copy", "unknown outcome"),
        ([WHOLE, 40, Read(30, {"a": "old"})], "wrong-copy", "the copy has new"),
        ([WHOLE, 40, Read(35, {}, "a", "b")], "wrong-copy", "returned no value"),
    ],
)
def test_each_broken_promise_has_its_anomaly(steps, name, words):
    verdict = judge(record(TRIED, READY, *steps))
    assert verdict.counts == {f"feed-{name}": 1}
    assert words in verdict.anomalies[0].explanation


def test_an_anomaly_names_its_operation():
    assert judge(record(TRIED, ACKED, READY, 40)).anomalies[0].ops == [0]


@pytest.mark.parametrize(
    ("steps", "words"),
    [
        ([READY, 29], "did not reach 1 commit: subscription 0 (region 7 on kv1) stands at 29"),
        ([READY, 20, Stuck("a lock holds region 7 back")], "a lock holds region 7 back"),
        ([READY, 15, opened(1, 35), READY, 40], "has a gap"),
        ([Closed(0, "dropped"), opened(1, 10, "", "b"), WHOLE, READY, 40], "the range from key b"),
        ([changed(WHOLE, value=""), SafePoint(11), READY, 40], "safe point 11"),
        ([Closed(0, "dropped"), SafePoint(11), opened(1, 10), READY, 40], "safe point 11"),
        ([TRIED, READY, 40], "two transactions"),
    ],
)
def test_what_the_record_cannot_prove_is_unknown(steps, words):
    verdict = judge(record(TRIED, ACKED, Read(35, {"a": "new"}), *steps))
    assert verdict.valid == "unknown"
    assert words in verdict.note


def test_a_feed_that_advances_only_after_the_faults_is_unknown():
    assert "did not advance" in judge(record(TRIED, READY, WHOLE, 40, is_main_phase=False)).note


def test_a_cut_or_damaged_record_is_unknown():
    lines = record(TRIED, ACKED, READY, PREWRITE, COMMIT, Read(35, {"a": "new"}), 40)
    for at, line in enumerate(lines):
        assert judge(lines[:at]).valid == "unknown"
        assert f"line {at + 1}:" in judge([*lines[:at], line[:9] + b"\xff\n", *lines[at + 1 :]]).note
        if b"received" in line:
            assert judge(lines[:at] + lines[at + 1 :]).valid == "unknown"


def test_the_total_counts_by_epoch_and_not_during_a_set_up():
    def money(amount):
        return brief(b'\0\0\0\x80{"balance":%d,"version":1}' % amount)

    def commit(ts, writes, old="", lost=""):
        writes = {key: money(amount) for key, amount in writes.items()}
        rows = [Row("committed", key, ts, ts + 1, value=writes[key], old_value=old) for key in writes if key != lost]
        return [Attempt(ts, writes), *rows, ts + 1, Tick(ts, ts, is_main_phase=True)]

    steps = [*commit(20, {"0": 4, "1": 6}, money(5)), *commit(22, {"0/1/": 5}), *commit(24, {"1/1/": 5})]
    steps += commit(26, {"0/1/": 2, "1/1/": 8}, money(5), lost="1/1/")
    verdict = judge(record(READY, *steps, values={"0": money(5), "1": money(5)}), total=10)
    assert verdict.counts == {"feed-missing-write": 1, "feed-wrong-total": 1}
    assert verdict.details["totals"][:4] == [[20, 10], [22, 10], [24, 10], [26, 7]]


@pytest.mark.long
@pytest.mark.parametrize("lost", [None, 20, 777, 999])
def test_a_long_record_is_judged_in_pieces_without_losing_a_commit(lost):
    steps = []
    for second in range(10, 1000):
        ts = second * 10
        row = Row("committed", "a", ts, ts + 1, value=str(second), old_value=str(second - 1))
        steps += [Attempt(ts, {"a": row.value}), *([] if second == lost else [row]), ts + 2, Outcome(ts, ts + 1)]
        steps += [Tick(second * SECOND, ts + 20, is_main_phase=True)]
    verdict = judge(record(READY, *steps, values={"a": "9"}))
    assert verdict.counts == ({"feed-missing-write": 1} if lost else {})
    assert verdict.details["judged"] == 990
    assert verdict.details["lags_ns"][100][1] == SECOND
