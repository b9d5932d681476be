"""The executor keeps the order of steps, however long each operation takes and whichever fails."""

import heapq

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.harness.core.interfaces import Context
from quorumquake.harness.core.op import NEMESIS, STATE_LOST, WAIT_FOR, WAITED, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.drill.player import MAX_REPAIRS, Measured
from quorumquake.nemesis.executor.written import Written
from quorumquake.nemesis.scenario_faults import read_faults
from quorumquake.nemesis.schedule import Schedule
from tests.support.executors import executor_of

PROVED = {"evidence": {"verified": True, "measured": {WAITED: "a while"}}}
UNPROVED = {"evidence": {"verified": False}}


def play(generator, answer=lambda _: (SECOND, PROVED, None)):
    """Return by name and id when each operation began and ended. ``answer`` gives its length, result and error."""
    times, under_way, now = {}, [], 0
    while (op := generator.next(Context(now, (NEMESIS,), {NEMESIS: NEMESIS}, Streams(1)))) is not None:
        if isinstance(op, Op) and op.time <= now:
            length, result, error = answer(op)
            times[op.f, op.value["id"]] = (now, now + length)
            done = op.replace(time=now + length, value=op.value | result, error=error)
            heapq.heappush(under_way, (done.time, op.f, op.value["id"], done))
        elif under_way and (not isinstance(op, Op) or under_way[0][0] <= op.time):
            now, _, _, done = heapq.heappop(under_way)
            generator.update(done)
        else:
            now = op.time
    return times


def row_of(*tables):
    faults = read_faults([{"kind": "kill", "for": 30, **table} for table in tables], [""] * len(tables), None)
    return executor_of(Schedule(faults), Measured)


@st.composite
def steps(draw):
    tables = []
    for number in range(draw(st.integers(1, 5))):
        table = {"name": f"s{number}", "kind": "kill", "for": draw(st.integers(1, 4)), "at": draw(st.integers(0, 3))}
        if number and (key := draw(st.sampled_from(["after", "with", ""]))):
            table[key] = f"s{draw(st.integers(0, number - 1))}"
        if draw(st.booleans()):
            table |= {"repeat": draw(st.integers(1, 3)), "every": draw(st.sampled_from([0, 4, 9]))}
        tables.append(table | ({"wait_for": "sync"} if draw(st.booleans()) else {}))
    return draw(st.permutations(tables))


@pytest.mark.long
@settings(max_examples=60, deadline=None)
@given(steps(), st.sets(st.integers(1, 8), max_size=2), st.integers(0, 3), st.booleans())
def test_each_step_begins_exactly_when_its_order_says(tables, failing, took_s, in_a_row):
    failing = set() if in_a_row else failing
    faults = Schedule.of(read_faults(tables, [""] * len(tables), None), 10_000 * SECOND).faults
    generator = executor_of(Schedule(faults), Measured if in_a_row else Written)

    def answer(op):
        return took_s * SECOND, UNPROVED if op.f == "start-kill" and op.value["id"] in failing else PROVED, None

    times = play(generator, answer)
    ids = {table["name"]: [fault.id for fault in faults if fault.name == table["name"]] for table in tables}
    for table in tables:
        own = ids[table["name"]]
        assert len(own) == table.get("repeat", 1)
        first = ids[table["after"]][-1] if "after" in table else ids[table["with"]][0] if "with" in table else None
        for earlier, fault_id in zip([first, *own], own, strict=False):
            if earlier and (earlier in failing or ("start-kill", earlier) not in times):
                assert not [key for key in times if key[1] == fault_id]
                continue
            if earlier in own:
                due = max(times["stop-kill", earlier][1], times["start-kill", earlier][0] + table["every"] * SECOND)
            else:
                since = times["stop-kill" if "after" in table else "start-kill", earlier][1] if earlier else 0
                due = since + table["at"] * SECOND
            if "wait_for" in table:
                assert times[WAIT_FOR, fault_id][0] == due
                due = times[WAIT_FOR, fault_id][1]
            began = times["start-kill", fault_id][0]
            repairs = [end for (f, _), (_, end) in times.items() if f == "stop-kill" and due < end <= began]
            assert due <= began <= max([due, *repairs]) + SECOND  # an injection gives one of its kind a head start
            assert times["stop-kill", fault_id][0] >= began + table["for"] * SECOND


def test_a_wait_for_a_lagging_log_begins_with_the_repair():
    row = row_of({"name": "a"}, {"after": "a", "wait_for": "log-behind"})
    times = play(row, lambda op: (9 * SECOND if op.f == "stop-kill" else SECOND, PROVED, None))
    assert times[WAIT_FOR, 2][0] == times["stop-kill", 1][0]
    assert times[WAIT_FOR, 2][1] == times["start-kill", 2][0] < times["stop-kill", 1][1]


def test_a_row_ends_all_faults_when_one_has_missed_its_moment():
    late = {"evidence": {"verified": True, "measured": {STATE_LOST: "kv1 had caught up"}}}
    row = row_of({}, {"at": 5, "name": "late"}, {"at": 10})
    times = play(row, lambda op: (SECOND, late if (op.f, op.value["id"]) == ("start-kill", 2) else PROVED, None))
    assert all(fact in row.failure for fact in ("step late", "kv1 had caught up"))
    assert {key: began // SECOND for key, (began, _) in times.items()} == {
        ("start-kill", 1): 0,
        ("start-kill", 2): 5,
        ("stop-kill", 1): 6,
        ("stop-kill", 2): 6,
    }


def test_a_row_gives_up_a_repair_that_keeps_failing():
    row, attempts = row_of({"name": "a"}, {"after": "a"}), []

    def answer(op):
        attempts.append(op.f)
        return (SECOND, UNPROVED, "refused") if op.f == "stop-kill" else (SECOND, PROVED, None)

    play(row, answer)
    assert attempts == ["start-kill", *["stop-kill"] * MAX_REPAIRS]
    assert all(fact in row.failure for fact in ("step a", "repair"))


def test_a_step_of_a_row_follows_each_earlier_repair():
    row = row_of({"for": 15}, {"at": 17})
    times = play(row, lambda op: (9 * SECOND if op.f == "stop-kill" else SECOND, PROVED, None))
    assert (times["start-kill", 2][0], row.failure) == (times["stop-kill", 1][1], "")


def test_a_row_fails_if_its_steps_cannot_overlap():
    faults = read_faults([{"kind": "kill", "for": 30}, {"kind": "kill", "at": 5, "for": 5}], ["", ""], None)
    row = executor_of(Schedule(faults), Measured, one_at_a_time=True)
    play(row)
    assert "overlap with fault 1" in row.failure
