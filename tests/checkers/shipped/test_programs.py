"""A program matches a shipped finding only by its cause. The records come from real builds of TiKV."""

from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from quorumquake.checkers.fuzz.programs import CRASH, Violation, judge
from quorumquake.checkers.shipped.programs import recognise_program
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.records.fuzz.steps import Exchange, Program, Step, Trace
from quorumquake.harness.records.shipped import shipped_findings

pytestmark = pytest.mark.usefixtures("nonsense")


class Records(msgspec.Struct):
    panic: str
    traces: dict[str, Trace]  # each name begins with the id of its finding


RECORDS = msgspec.json.decode(Path(__file__).with_name("records_of_tikv.json").read_bytes(), type=Records)
EXAMPLES = Path(__file__).parents[3] / "examples"
PANICS = msgspec.json.decode((EXAMPLES / "late-lock-and-prewrite.json").read_bytes(), type=Program)
PRIMARY, ASYNC, CHECK = "late-primary-lock", "lock-beside-async-commit", "unlisted-check"


def label(trace):
    violation = judge(trace)
    assert violation is not None
    found = recognise_program(trace.program, trace.outcomes, violation, ["9.0.0-beta.2"])
    return found and (found.id, found.relation)


def with_exchanges(name, change):
    """Return a record in which ``change`` has made a list of exchanges out of each one."""
    trace = RECORDS.traces[name]
    outcomes = (
        replace(out, exchanges=tuple(new for each in out.exchanges for new in change(each))) for out in trace.outcomes
    )
    return Trace(trace.program, tuple(outcomes))


def with_outcome(name, number, **changes):
    trace = RECORDS.traces[name]
    outcomes = (replace(out, **changes) if at == number else out for at, _, out in trace.rows())
    return Trace(trace.program, tuple(outcomes))


def changing(request, answered, **changes):
    return lambda each: [replace(each, **changes) if (each.request, each.answer) == (request, answered) else each]


def changing_lock(**changes):
    return lambda each: [replace(each, lock=each.lock and replace(each.lock, **changes))]


def also(request, keys, answer="accepted", times=1):
    """During the retries of the stuck call, client-go also sends this request about the lock's transaction."""
    return lambda each: [each, Exchange(request, 1, answer, times, 99, 99, keys)] if each.first == 1 else [each]


@pytest.mark.parametrize("name", RECORDS.traces)
def test_a_true_record_matches_its_finding(name):
    assert label(RECORDS.traces[name]) == (name.split()[0], "matches")


@pytest.mark.parametrize(
    ("name", "file"), [(PRIMARY, "late-lock-on-primary"), (ASYNC, "late-lock-beside-async-commit")]
)
def test_the_examples_are_the_recorded_programs(name, file):
    assert msgspec.json.decode((EXAMPLES / f"{file}.json").read_bytes(), type=Program) == RECORDS.traces[name].program


@pytest.mark.parametrize("name", [PRIMARY, ASYNC, CHECK, "repeated-shared-lock"])
def test_an_older_record_without_requests_only_resembles(name):
    assert label(with_exchanges(name, lambda _: [])) == (name, "resembles")


NEAR_MISSES = {
    "the store keeps a lock that it was told to remove": with_exchanges(PRIMARY, also("unlock", "a")),
    "the store keeps a lock that is no newer than its rollback": with_exchanges(
        f"{PRIMARY} after a late rollback", changing("unlock", "accepted", spared="")
    ),
    "the store keeps the locks of a region": with_exchanges(PRIMARY, also("unlock", "")),
    "the store keeps a stale primary lock": with_exchanges(PRIMARY, also("status", "a", "committed")),
    "the client asks for the status for ever": with_exchanges(PRIMARY, changing("status", "committed", last=867)),
    "the async commit stays locked": with_exchanges(ASYNC, changing("status", "async", last=927)),
    "the client repeats another request": with_exchanges(PRIMARY, also("unlock", "b", times=99)),
    "the store calls the owner alive": with_exchanges(PRIMARY, changing("status", "committed", answer="alive")),
    "the lock is a secondary one": with_exchanges(PRIMARY, changing_lock(primary="b")),
    "the call no longer sends requests": with_exchanges(PRIMARY, changing("lock", "locked", times=1)),
    "the call waits for no lock": with_exchanges(PRIMARY, changing("lock", "locked", answer="unknown", lock=None)),
    "the lock is that of a prewrite, as in tidb#59494": with_exchanges(ASYNC, changing_lock(pessimistic=False)),
    "the store does not resolve a listed key": with_exchanges(ASYNC, changing("resolve", "accepted", keys="ac")),
    "the client skips a listed key": with_exchanges(ASYNC, changing("status", "async", listed="ac")),
    "the client resolves nothing": with_exchanges(ASYNC, lambda each: [] if each.request == "resolve" else [each]),
    "the refused key is listed": with_exchanges(CHECK, changing("async-prewrite", "accepted", listed="ca")),
    "no prewrite was refused": with_exchanges(CHECK, changing("async-prewrite", "refused", answer="unknown")),
    "the refused key is no check": with_exchanges(CHECK, changing("async-prewrite", "refused", keys="b")),
    "the requests cannot have committed": with_outcome(CHECK, 5, committed=False),
    "the first answer lacks the value too": with_exchanges(
        "repeated-shared-lock", changing("shared-lock", "accepted", values=(("c", ""),))
    ),
    "the retry gives a wrong value": with_outcome("repeated-shared-lock", 3, values=(("c", "7"),)),
    "the store has answered the scan": with_outcome("open-reverse-scan", 1, unasked=""),
    "another read is wrong too": with_outcome("open-reverse-scan", 2, values=(("a", ""),)),
    "a stuck program also has a wrong read": with_outcome(f"{PRIMARY} after a read", 5, values=(("c", "0"),)),
}


@pytest.mark.parametrize(("lost_value", "relation"), [("0", "matches"), ("", "resembles")])
def test_a_program_may_meet_the_repeated_shared_lock_twice(lost_value, relation):
    trace = RECORDS.traces["repeated-shared-lock"]
    *before, first, closing = trace.outcomes
    answers = (
        Exchange("shared-lock", 1, "accepted", 1, at, at, "a", values=(("a", value),))
        for at, value in enumerate((lost_value, ""), start=5)
    )
    second = replace(first, values=(("a", ""),), locked="a", exchanges=tuple(answers))
    program = replace(trace.program, steps=(*trace.program.steps, Step(1, "shared-lock", "a", "values")))
    assert label(Trace(program, (*before, first, second, closing))) == ("repeated-shared-lock", relation)


@pytest.mark.parametrize("cause", NEAR_MISSES)
def test_the_same_anomaly_with_another_cause_stays_new(cause):
    found = label(NEAR_MISSES[cause])
    assert found is not None
    assert found[1] == "resembles"


def test_an_unrelated_anomaly_has_no_label():
    trace = RECORDS.traces["open-reverse-scan"]
    assert label(Trace(Program((Step(0, "reverse-scan", "cd"),)), trace.outcomes)) is None


def steps_of_panic(*numbers):
    return Program(tuple(PANICS.steps[number - 1] for number in numbers), PANICS.pessimistic)


@pytest.mark.parametrize(
    ("program", "text", "relation"),
    [
        (PANICS, RECORDS.panic, "matches"),
        (PANICS, Violation(CRASH, (), "", facts=Facts.of_crash("kv1", RECORDS.panic)), "matches"),
        (PANICS, RECORDS.panic.replace(".rs:314", ".rs:299"), "matches"),
        (PANICS, RECORDS.panic.replace("location=src/", "location=/workspace/source/tikv/src/"), "matches"),
        (PANICS, RECORDS.panic.replace("txn/actions/check_txn_status", "mvcc/reader/mod"), "resembles"),
        (PANICS, RECORDS.panic.replace("lock_type: Put", "lock_type: Pessimistic"), "resembles"),
        (PANICS, RECORDS.panic.replace("txn record found", "index out of bounds"), None),
        (steps_of_panic(2, 3, 4, 5, 6, 7, 8), RECORDS.panic, "resembles"),  # no fair lock
        (steps_of_panic(1, 2, 3, 4, 6, 7, 8), RECORDS.panic, "resembles"),  # no late lock
        (steps_of_panic(1, 2, 3, 4, 6, 5, 7, 8), RECORDS.panic, "resembles"),  # the prewrite comes first
        (Program((Step(1, "fair-lock", "b", "undone"), *PANICS.steps[1:]), (1,)), RECORDS.panic, "resembles"),
    ],
    ids=range(11),
)
def test_a_panic_matches_by_its_place_and_its_steps(program, text, relation):
    found = recognise_program(program, (), text, ["8.5.4"])
    assert (found and found.relation) == relation


def test_the_version_of_the_component_with_the_bug_decides_on_a_regression(monkeypatch):
    for name, fix in (("late-lock-panic", "v8.5.6"), (PRIMARY, "v2.0.9")):
        monkeypatch.setitem(shipped_findings(), name, replace(shipped_findings()[name], fixed_in=(fix,)))
    trace = RECORDS.traces[PRIMARY]

    def relations(store, client):
        panic = recognise_program(PANICS, (), RECORDS.panic, [store], client)
        stuck = recognise_program(trace.program, trace.outcomes, judge(trace), [store], client)
        return panic.relation, stuck.relation

    assert relations("8.5.4", "2.0.9") == ("matches", "regression")
    assert relations("8.5.6", "2.0.8") == ("regression", "matches")
