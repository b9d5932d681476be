"""A wrong old value is the known one only with each link of its cause. The program's record comes from TiKV v8.5.8."""

from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from quorumquake.checkers.feed.checker import anomalies_in
from quorumquake.checkers.fuzz.programs import judge
from quorumquake.checkers.shipped.programs import recognise_program
from quorumquake.checkers.shipped.record import RunRecord
from quorumquake.checkers.shipped.runs import recognise_anomaly
from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.traced_request import StoreAnswer, TracedRequest
from quorumquake.harness.records import feed
from quorumquake.harness.records.commits import END, Attempt, Began, Tick
from quorumquake.harness.records.fuzz.steps import Program, Trace
from tests.support.request_traces import write_trace

pytestmark = pytest.mark.usefixtures("nonsense")

RECORDED = msgspec.json.decode(Path(__file__).with_name("stale_old_value.json").read_bytes(), type=Trace)
SUBSCRIPTION = RECORDED.outcomes[6]
(STREAM,) = SUBSCRIPTION.streams


def subscribed(**changes):
    outcomes = (replace(each, **changes) if each is SUBSCRIPTION else each for each in RECORDED.outcomes)
    return Trace(RECORDED.program, tuple(outcomes))


def with_event(kind, **changes):
    events = (replace(each, **changes) if each.kind == kind else each for each in STREAM.events)
    return subscribed(streams=(replace(STREAM, events=tuple(events)),))


def with_first_lock(answer):
    both, *others = SUBSCRIPTION.exchanges
    first, second = replace(both, answer=answer, last=both.first), replace(both, first=both.last)
    return subscribed(exchanges=(first, *others, second))


def test_the_example_is_the_recorded_program():
    example = Path(__file__).parents[3] / "examples" / "feed-stale-old-value.json"
    assert msgspec.json.decode(example.read_bytes(), type=Program) == RECORDED.program


PROGRAMS = {
    "as recorded": (RECORDED, True),
    "the first lock got no answer": (with_first_lock("unknown"), True),
    "an earlier stream ended": (subscribed(ended=0, streams=(replace(STREAM, events=()), STREAM)), True),
    "the first lock had to wait": (with_first_lock("locked"), False),
    "the subscription saw the second lock": (subscribed(ended=0), False),
    "a value that no lock saw": (with_event("prewrite", old_value=""), False),
    "another wrong old value": (with_event("committed", old_value="6"), False),
}


@pytest.mark.parametrize(("trace", "is_proved"), PROGRAMS.values(), ids=PROGRAMS)
def test_a_program(trace, is_proved):
    label = recognise_program(trace.program, trace.outcomes, judge(trace), ["8.5.8"])
    assert (label.id, label.relation) == ("feed-stale-old-value", "matches" if is_proved else "resembles")


def lock(sent, for_update_ts, store="one", error="", commit_ts=0, **fields):
    answer = StoreAnswer(sent + 1, error, commit_ts=commit_ts)
    known = {"start_ts": 15, "keys": (b"p/k",), "for_update_ts": for_update_ts, "store": store, "answer": answer}
    return TracedRequest("PessimisticLock", sent, **known | fields)


def entries(old_value):
    """Key k has `first`, `second` from 20, `third` from 30, and the writer's value from 40. The scan ends by 100 ns."""
    versions = [(11, 20, "second"), (21, 30, "third"), (15, 40, "own")]
    rows = [feed.Row("initialized")]
    for (start_ts, commit_ts, value), old in zip(versions, ("first", "second", old_value), strict=True):
        rows.append(feed.Row("committed", "k", start_ts, commit_ts, value=value, old_value=old))
    return [
        Began(10, {"k": "first"}, "p/"),
        *(Attempt(start_ts, {"k": value}) for start_ts, _, value in versions),
        feed.Opened(1, "", END, 10, 7, "kv1"),
        feed.Received(1, 0, rows[:1]),
        Tick(100, 50, is_main_phase=True),
        feed.Received(1, 1, rows[1:]),
        feed.Received(1, 2, [], 50),
    ]


FAIR = ("fair",)
RUNS = {
    "locked again before the subscription": ("first", [lock(1, 16), lock(90, 31)], True),
    "locked again on another store": ("second", [lock(1, 25, error="NotLeader"), lock(200, 31, "two")], True),
    "fair locks": ("second", [lock(1, 16, error="NoAnswer", modes=FAIR), lock(9, 16, commit_ts=30, modes=FAIR)], True),
    "the subscription saw the second lock": ("first", [lock(1, 16), lock(200, 31)], False),
    "the first lock met a conflict": ("first", [lock(1, 16, error="Conflict"), lock(90, 31)], False),
    "the first lock was on another store": ("first", [lock(1, 16, "two"), lock(90, 31)], False),
    "the first lock had another key": ("first", [lock(1, 16, keys=(b"p/l",)), lock(90, 31)], False),
    "the first lock saw another value": ("second", [lock(1, 16), lock(90, 31)], False),
    "one fair lock that saw the newest value": ("first", [lock(1, 16, commit_ts=30, modes=FAIR)], False),
    "only one lock": ("first", [lock(1, 16)], False),
    "no trace": ("first", [], False),
}


@pytest.mark.parametrize(("old_value", "locks", "is_proved"), RUNS.values(), ids=RUNS)
def test_a_run(tmp_path, old_value, locks, is_proved):
    folder = RunFolder(tmp_path)
    write_trace(folder, locks)
    feed.FEED.path(folder).write_bytes(msgspec.json.Encoder().encode_lines(entries(old_value)))
    (anomaly,) = anomalies_in(entries(old_value))
    history = History.from_ops([Op(0, 0, 0, INVOKE, "read")], PlainEncoder())
    record = RunRecord(history, {"TiKV": ["8.5.8"]}, folder=folder, addresses={"kv1": ["one"], "kv2": ["two"]})
    label = recognise_anomaly(anomaly, record, {})
    assert (label.id, label.relation) == ("feed-stale-old-value", "matches" if is_proved else "resembles")
