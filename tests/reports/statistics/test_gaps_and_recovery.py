"""Gaps and recovery, against going through the operations one by one."""

import re
from itertools import pairwise
from typing import Any

import hypothesis.strategies as st
import pytest
from hypothesis import given, settings

from quorumquake.checkers.run.stats import outages
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import MILLISECOND as MS
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault, ThreadRecovery
from quorumquake.harness.history.history import History
from quorumquake.reports.statistics.overview import overview
from quorumquake.reports.words.faults import outage_faults
from tests.reports import made
from tests.support.properties import examples

THREADS = 3
OUTCOMES = st.sampled_from(["ok", "ok", "fail", "info", None])
WORK = st.lists(
    st.lists(st.tuples(st.integers(0, 900) | st.integers(0, 9000), st.integers(0, 2500), OUTCOMES), max_size=7),
    min_size=THREADS, max_size=THREADS,
)  # fmt: skip
FAULTS = st.lists(st.tuples(st.integers(0, 6000), st.integers(0, 4000), st.booleans()), max_size=4)


def history_of(work: list[list[Any]], faults: list[tuple[int, int, bool]]) -> tuple[History, list[Op]]:
    """Each thread's operations one after the other (pause, length, outcome, in ms), and the faults."""
    entries: list[tuple[int, int, Op]] = []

    def add(at: int, process: Any, type_: Any, f: str, value: Any = None) -> None:
        entries.append((at * MS, len(entries), Op(0, at * MS, process, type_, f, value)))

    for thread, own in enumerate(work):
        at, process = 0, thread
        for pause, took, outcome in own:
            at += pause
            add(at, process, "invoke", "read")
            if outcome is None:
                break
            at += took
            add(at, process, outcome, "read")
            if outcome == "info":
                process += THREADS
    for number, (begin, length, healed) in enumerate(faults):
        evidence = {"id": number, "targets": ["kv1"], "evidence": {"verified": True, "measured": {}}}
        for f, at in (("start-kill", begin), ("stop-kill", begin + length))[: 2 if healed else 1]:
            add(at, "nemesis", "info", f, {"id": number})
            add(at, "nemesis", "info", f, evidence)
    ops = [op for *_, op in sorted(entries, key=lambda entry: entry[:2])]
    return History.from_ops(ops), ops


def naive_recovery(ops: list[Op], end: int) -> ThreadRecovery:
    took: dict[int, int | None] = {}
    for number, op in enumerate(ops):
        if op.type != "invoke" or op.time < end:
            continue
        thread = int(op.process) % THREADS
        took.setdefault(thread, None)
        done = next((other for other in ops[number + 1 :] if other.process == op.process), None)
        if done is not None and done.type == "ok":
            before = took[thread]
            took[thread] = done.time - end if before is None else min(before, done.time - end)
    back = sorted((time, thread) for thread, time in took.items() if time is not None)
    never = sum(time is None for time in took.values())
    if not back:
        return ThreadRecovery(None, None, None, None, 0, never)
    last = back[-1][0]
    who = min(thread for time, thread in back if time == last)
    return ThreadRecovery(back[0][0], back[(len(back) + 1) // 2 - 1][0], last, who, len(back), never)


@settings(deadline=None, derandomize=True, max_examples=examples(200))
@given(WORK.filter(any), FAULTS)
def test_recovery_is_measured_for_each_thread(work: list[list[Any]], faults: list[tuple[int, int, bool]]) -> None:
    history, ops = history_of(work, faults)
    for fault in overview(history, THREADS).faults:
        assert (fault.recovery is not None) == fault.healed
        if fault.healed:
            assert fault.recovery == naive_recovery(ops, fault.end_ns)


def naive_gaps(ops: list[Op]) -> tuple[list[tuple[int, int]], int]:
    """The outages, and the time in which operations were tried."""
    clients = [op for op in ops if op.process != "nemesis"]
    found: list[tuple[int, int]] = []
    since, tried, under_way = clients[0].time, 0, 0
    for op, following in pairwise([*clients, None]):
        under_way += 1 if op.type == "invoke" else -1
        is_idle = following is None or (under_way == 0 and following.time - op.time > SECOND)
        if op.type == "ok" or is_idle:
            tried += op.time - since
            if op.time - since > SECOND:
                found.append((since, op.time))
            since = following.time if following and is_idle else op.time
    return found, tried


@settings(deadline=None, derandomize=True, max_examples=examples(200))
@given(WORK.filter(any), FAULTS)
def test_outages_lie_between_successes_and_name_the_faults(
    work: list[list[Any]], faults: list[tuple[int, int, bool]]
) -> None:
    history, ops = history_of(work, faults)
    seen = overview(history, THREADS)
    gaps, tried = naive_gaps(ops)
    assert [(outage.begin, outage.end) for outage in seen.outages] == gaps
    if tried:
        assert seen.served_share == pytest.approx(1 - sum(end - begin for begin, end in gaps) / tried)
    else:
        assert seen.served_share is None
    assert seen.outages == [] or seen.longest_outage is not None
    for outage in seen.outages:
        assert seen.longest_outage is not None
        assert outage.length <= seen.longest_outage.length
        there = [fault for fault in seen.faults if not (fault.end_ns < outage.begin or fault.start_ns > outage.end)]
        assert list(outage.faults) == there
        over = [fault.end_ns for fault in seen.faults if fault.end_ns < outage.begin]
        assert (outage.last is None) == (any(fault.start_ns <= outage.begin for fault in there) or not over)
        assert outage.last is None or outage.last.end_ns == max(over)


def test_time_without_operations_is_no_outage() -> None:
    """The nemesis may need minutes to undo a fault after the last operation of the main phase."""
    history, _ = history_of([[(0, 10, "ok"), (0, 2000, "info"), (200_000, 10, "ok")], [], []], [(0, 200_000, True)])
    seen = overview(history, THREADS)
    assert [(outage.begin, outage.end) for outage in seen.outages] == [(10 * MS, 2010 * MS)]
    assert seen.served_share == pytest.approx(20 / 2020)
    assert re.search(r"served: +0% of the time\n", made.details(made.results(), seen))


def test_without_a_number_of_threads_processes_are_used() -> None:
    history, _ = history_of([[(0, 10, "info"), (5, 10, "ok")], [(0, 10, "ok")], []], [(1, 1, True)])
    (known,), (unknown,) = overview(history, THREADS).faults, overview(history).faults
    assert known.recovery == ThreadRecovery(23 * MS, 23 * MS, 23 * MS, 0, 1, 0)
    assert unknown.recovery == ThreadRecovery(23 * MS, 23 * MS, 23 * MS, 3, 1, 0)


def test_an_operation_that_starts_when_the_fault_ends_counts() -> None:
    for begin, expected in ((0, 10 * MS), (-1, None)):
        history, _ = history_of([[(100 + begin, 10 - begin, "ok")], [], []], [(50, 50, True)])
        (fault,) = overview(history, THREADS).faults
        assert fault.recovery is not None
        assert fault.recovery.first_ns == expected


def test_a_thread_that_never_recovers_is_reported() -> None:
    history = History.from_ops(made.real_run().ops())
    seen = overview(history, 12)
    kill = next(fault for fault in seen.faults if fault.kind == "kill")
    assert kill.recovery is not None
    assert kill.recovery.recovered == 12
    assert kill.recovery.first_ns is not None
    assert kill.recovery.last_ns is not None
    assert kill.recovery.first_ns < 0.3 * SECOND
    assert kill.recovery.last_ns > 2 * SECOND
    (outage,) = seen.outages
    assert outage.faults == (kill,)
    text = made.details(made.results(), seen)
    assert re.search(
        r"outage: no operation succeeded for 3\.7\d s, from 12\.0\d\d s on \(it began under kill of pd1 and kv2\)",
        " ".join(text.split()),
    )
    assert re.search(
        r"recovery: +every client succeeded again within 4\.\d+ s after a fault \(slowest:\s+kill\)\n", text
    )


def test_open_operations_count_as_info() -> None:
    history, _ = history_of([[(0, 1, "ok")] * 3, [(0, 1, None)], []], [])
    seen = overview(history)
    assert (seen.info, seen.info_share, seen.much_info) == (1, 0.25, True)
    assert "1 info (25%)" in made.details(made.results(), seen)


def test_a_failed_fault_causes_no_outage() -> None:
    history, _ = history_of([[(0, 1, "ok"), (900, 2000, "ok")], [], []], [(500, 100, True)])
    gone = overview(history).faults[0]
    assert [outage.faults for outage in overview(history).outages] == [(gone,)]
    ops = list(history.ops())
    failed = [op.replace(error="no such node") if op.f == "start-kill" and "evidence" in op.value else op for op in ops]
    (outage,) = overview(History.from_ops(failed)).outages
    assert outage.faults == ()


@pytest.mark.parametrize(
    ("first", "words"),
    [
        ((0, 100), "it began under kill of kv1; later came pause of kv2"),
        ((0, 5), "it began 5 ms after kill of kv1 had ended; later came pause of kv2"),
        ((60, 700), "it began with kill of kv1, 50 ms after the last success; later came pause of kv2"),
        ((600, 700), "it began without a fault; later came pause of kv2 and kill of kv1"),
    ],
)
def test_an_outage_names_first_the_faults_under_which_it_began(first: tuple[int, int], words: str) -> None:
    history, _ = history_of([[(0, 10, "ok"), (0, 2000, "ok")], [], []], [])
    faults = [
        InjectedFault(kind, begin * MS, end * MS, True, True, [node], {}, {}, True)
        for (begin, end), kind, node in sorted([(first, "kill", "kv1"), ((500, 900), "pause", "kv2")])
    ]
    (outage,) = outages(history, faults)
    assert outage_faults(outage) == words


def test_healing_ends_each_fault() -> None:
    def entry(at: int, f: str, value: dict[str, Any]) -> list[Op]:
        return [Op(0, at, "nemesis", "info", f, {"id": value.get("id")}), Op(0, at, "nemesis", "info", f, value)]

    there = {"targets": ["kv1"], "evidence": {"verified": True, "measured": {"state": "dead"}}}
    measured = {"kill 1": {"state": "running"}, "pause 2": {"state": "gone"}}
    ops = [
        *entry(1, "start-kill", {"id": 1, **there}),
        *entry(2, "start-pause", {"id": 2, **there}),
        *entry(9, "heal-all", {"evidence": {"verified": False, "measured": measured}}),
    ]
    found: list[InjectedFault] = overview(History.from_ops(ops)).faults
    assert [(fault.removal, fault.removal_verified) for fault in found] == [
        ({"state": "running"}, False), ({"state": "gone"}, False),
    ]  # fmt: skip


def test_a_client_that_never_recovers_is_not_said_to() -> None:
    history, _ = history_of([[(0, 1, "ok"), (6000, 1, "ok")], [(3000, 1, "fail")], []], [(100, 100, True)])
    text = " ".join(made.details(made.results(), overview(history)).split())
    assert "every client" not in text
    assert "but after one, 1 client never did" in text
