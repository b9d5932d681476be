"""The executor with the policy for drawn faults: operations at their times, and retries."""

import math
from collections import Counter

import pytest
from msgspec.structs import replace

from quorumquake.harness.core.interfaces import Context
from quorumquake.harness.core.op import FAIL, INVOKE, NEMESIS, OK, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.executor.drawn import MAX_ATTEMPTS
from quorumquake.nemesis.executor.policy import MAX_ATTEMPTS_UNVERIFIED
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.schedule import PlannedFault, Schedule, draw_schedule
from quorumquake.nemesis.situation import Topology
from tests.support import properties
from tests.support.executors import executor_of

TRANSFER = PlannedFault(1, "pd-transfer", 5 * SECOND, 0, {})
PAUSE = PlannedFault(2, "pause", 6 * SECOND, 5 * SECOND, {"on": "one", "nodes": ["kv1"]})
ORIGIN = 100 * SECOND  # of the main phase


def play(
    faults, fails, took=SECOND // 100, limit_s=math.inf, *, held=(), skips=False, **options
) -> list[tuple[int, str]]:
    """Run all operations, each of which takes ``took``; ``fails(time, f)`` decides whether it fails."""
    generator = executor_of(Schedule(tuple(faults), limit_s * SECOND), skips_held=skips, **{"real": False} | options)
    time, done = ORIGIN, []
    while True:
        generator.hold(is_held=(time - ORIGIN) // SECOND in held)
        op = generator.next(Context(time, (NEMESIS,), {NEMESIS: NEMESIS}, Streams(1)))
        if op is None:
            return done
        if op.time > time:
            time = op.time
            continue
        done.append(((time - ORIGIN) // SECOND, op.f))
        generator.update(op)
        assert generator.next(Context(time, (), {NEMESIS: NEMESIS}, Streams(1))) is not None
        error = "not now" if fails((time - ORIGIN) // SECOND, op.f) else None
        time += took
        generator.update(
            op.replace(time=time, error=error, value={**op.value, "evidence": {"verified": error is None}})
        )


def test_with_hosts_a_lasting_fault_waits_for_the_one_before_and_an_own_one_is_tried_once():
    own = PlannedFault(3, "own:failover", 7 * SECOND, SECOND, {})
    done = play([PAUSE, own], lambda _time, f: f == "start-own:failover", one_at_a_time=True)
    assert [f for _, f in done] == ["start-pause", "stop-pause", "start-own:failover", "stop-own:failover"]


def test_a_failed_operation_is_retried():
    def fails(time, f):
        return f == "pd-transfer" and time < 9

    tries = [time for time, f in play([TRANSFER, PAUSE], fails) if f == "pd-transfer"]
    assert tries == [5, 7, 9]


def test_the_number_of_attempts_is_limited():
    again = PlannedFault(3, "pd-transfer", 20 * SECOND, 0, {})
    assert len(play([TRANSFER, again], lambda time, _f: time >= 20)) == 1 + MAX_ATTEMPTS


def test_a_kind_that_was_never_verified_gets_more_attempts():
    assert len(play([TRANSFER], lambda _time, _f: True)) == MAX_ATTEMPTS_UNVERIFIED


def test_a_fault_that_stalls_a_disk_while_it_waits_for_its_trigger_gets_two_attempts():
    assert len(play([PlannedFault(1, "raft-power-loss", 0, 0, {})], lambda _time, _f: True)) == 2


def test_a_lasting_fault_does_not_start_after_its_planned_stop():
    seen = PlannedFault(1, "pause", 0, 2 * SECOND, PAUSE.plan)
    done = play([seen, PAUSE], lambda time, f: f == "start-pause" and time >= 6)
    assert done == [
        (0, "start-pause"),
        (2, "stop-pause"),
        *((at, "start-pause") for at in (6, 8, 10)),
        (11, "stop-pause"),
    ]


@pytest.mark.parametrize("seed", range(5 * properties.SEEDS))
def test_every_start_is_followed_by_one_stop(seed):
    kinds = [kind for kind, fault in FAULTS.items() if fault.in_all and not fault.beyond_assumptions]
    topology = Topology(("pd1", "pd2", "pd3"), tuple(f"kv{i}" for i in range(1, 6)), keys=8, boundaries=(2, 4, 6))
    schedule = draw_schedule(kinds, topology, Streams(seed), interval_ns=3 * SECOND, limit_ns=60 * SECOND)
    done = play(schedule.faults, lambda _time, _f: False)
    count = Counter(f.removeprefix("start-") for _, f in done)
    for kind in kinds:
        expected = sum(fault.kind == kind for fault in schedule.faults)
        assert count[kind] == expected
        assert count.get(f"stop-{kind}", expected) == expected
    times = [time for time, _ in done]
    assert times == sorted(times)
    assert times[-1] <= 60


def test_no_fault_starts_that_cannot_end_within_the_main_phase():
    """The pause becomes possible at 13 s, when its planned stop is over."""

    def fails(time, f):
        return f == "start-pause" and time < 13

    assert play([PAUSE], fails, limit_s=16)[-2:] == [(14, "start-pause"), (15, "stop-pause")]
    assert play([PAUSE], fails, limit_s=15)[-1] == (12, "start-pause")


def test_a_failed_stop_is_repeated():
    done = play([PAUSE], lambda time, f: f == "stop-pause" and time < 14)
    assert done == [(6, "start-pause"), *((at, "stop-pause") for at in (11, 13, 15))]


KILLS = [PlannedFault(n, "kill", 5 * n * SECOND, 4 * SECOND, {"on": "one", "nodes": ["kv1"]}) for n in (1, 2)]


def kills_on_a_real_cluster(limit_s: int, recovers_after_s: float, faults=KILLS) -> list[tuple[int, str]]:
    """When the faults begin and end, if both clients succeed only when a step was that long ago."""
    generator = executor_of(Schedule(tuple(faults), limit_s * SECOND), tidbs=["tidb1"])
    free, processes = (0, 1, NEMESIS), {0: 0, 1: 1, NEMESIS: NEMESIS}
    done: list[tuple[int, str]] = []
    last = 0.0
    for tick in range(10 * limit_s):
        now = tick * SECOND // 10
        for process in (0, 1):
            generator.update(Op(0, now, process, INVOKE, "read"))
            if tick / 10 - last >= recovers_after_s:
                generator.update(Op(0, now, process, OK, "read"))
        op = generator.next(Context(now, free, processes, Streams(1)))
        if isinstance(op, Op) and op.time <= now:
            done.append((tick // 10, op.f))
            last = tick / 10
            generator.update(op)
            generator.update(op.replace(value={**op.value, "evidence": {"verified": True}}))
    return done


def test_on_a_real_cluster_the_next_fault_waits_for_the_clients():
    first, stop = (5, "start-kill"), (9, "stop-kill")
    assert kills_on_a_real_cluster(120, 0.2) == [first, stop, (10, "start-kill"), (14, "stop-kill")]
    assert kills_on_a_real_cluster(120, 15) == [
        (15, "start-kill"),
        (19, "stop-kill"),
        (34, "start-kill"),
        (38, "stop-kill"),
    ]


def test_the_wait_for_the_clients_has_a_limit():
    assert kills_on_a_real_cluster(120, 1000) == [
        (30, "start-kill"), (34, "stop-kill"), (64, "start-kill"), (68, "stop-kill"),
    ]  # fmt: skip


def pause_of_tidb(at_s):
    return PlannedFault(3, "pause", at_s * SECOND, 2 * SECOND, {"on": "one", "nodes": ["tidb1"]})


def test_a_fault_of_tidb_neither_waits_for_the_clients_nor_delays_those_of_the_stores():
    done = kills_on_a_real_cluster(120, 1000, [*KILLS, pause_of_tidb(40)])
    assert done == sorted([*kills_on_a_real_cluster(120, 1000), (40, "start-pause"), (42, "stop-pause")])


@pytest.mark.parametrize(("at_s", "first", "then"), [(4, "pause", "kill"), (6, "kill", "pause")])
def test_a_fault_of_tidb_and_one_at_a_majority_do_not_overlap(at_s, first, then):
    of_all = replace(KILLS[0], plan={"on": "all", "nodes": ["pd1", "kv1"]})
    done = kills_on_a_real_cluster(120, 0.2, sorted([of_all, pause_of_tidb(at_s)], key=lambda fault: fault.start))
    assert [f for _, f in done] == [f"start-{first}", f"stop-{first}", f"start-{then}", f"stop-{then}"]


def test_in_a_short_run_a_fault_starts_while_there_is_time_to_undo_it():
    assert kills_on_a_real_cluster(20, 1000)[0] == (10, "start-kill")


@pytest.mark.parametrize(("on", "begins_s"), [("all", 60), ("majority", 60), ("one", 20)])
def test_on_a_real_cluster_no_majority_stops_while_a_store_is_replaced(on, begins_s):
    replacement = PlannedFault(1, "store-replacement", 10 * SECOND, 50 * SECOND, {})
    stop = PlannedFault(2, "stop", 20 * SECOND, 2 * SECOND, {"on": on, "nodes": ["kv1"]})
    done = play([replacement, stop], lambda _time, _f: False, limit_s=300, real=True)
    assert (begins_s, "start-stop") in done
    assert (done.index((begins_s, "start-stop")) > done.index((60, "stop-store-replacement"))) is (on != "one")


def test_a_drawn_fault_waits_for_a_busy_client_and_not_for_an_idle_one():
    def begins_in_time(*entries, awaits_clients=True):
        generator = executor_of(Schedule((PAUSE,), 60 * SECOND), awaits_clients=awaits_clients)
        for time in (ORIGIN, ORIGIN + PAUSE.start):
            op = generator.next(Context(time, (0, NEMESIS), {0: 0, NEMESIS: NEMESIS}, Streams(1)))
            for second, entry_type in entries:
                generator.update(Op(0, ORIGIN + second * SECOND, 0, entry_type, "read"))
        return op.time == time

    assert begins_in_time()
    assert begins_in_time((0, INVOKE), (1, FAIL))
    assert not begins_in_time((0, INVOKE), (5, FAIL))
    assert not begins_in_time((0, INVOKE))
    assert begins_in_time((0, INVOKE), awaits_clients=False)


@pytest.mark.parametrize(
    ("beside", "successes", "begins"),
    [("raft-hand-over", 1, False), ("raft-hand-over", 2, True), ("raft-kill", 4, False)],
)
def test_an_aimed_fault_needs_half_the_clients_and_all_stores(beside, successes, begins):
    faults = (PlannedFault(1, beside, 0, 0, {}), PlannedFault(2, "deaf-leader", SECOND, 0, {}))
    generator = executor_of(Schedule(faults, 60 * SECOND))
    threads = {thread: thread for thread in (0, 1, 2, 3, NEMESIS)}
    assert generator.next(Context(0, tuple(threads), threads, Streams(1))).f == beside
    for process in range(4):
        generator.update(Op(0, 1, process, INVOKE, "read"))
    for process in range(successes):
        generator.update(Op(0, 2, process, OK, "read"))
    assert (generator.next(Context(SECOND, tuple(threads), threads, Streams(1))).f == "deaf-leader") is begins


@pytest.mark.parametrize(("aimed_ends_s", "earliest_s", "latest_s"), [(8, 8, 8), (7, 45, 59), (60, 45, 59)])
def test_aimed_faults_do_not_keep_a_disruptive_one_from_happening(aimed_ends_s, earliest_s, latest_s):
    """Only in the run's first eighth does a waiting aimed fault precede the pause.

    At its last chance, the pause does not wait for an open one.
    """
    faults = (PlannedFault(3, "deaf-leader", 0, 0, {}), PlannedFault(4, "late-heir", SECOND, 0, {}), PAUSE)
    generator = executor_of(Schedule(faults, 60 * SECOND))
    begun = {}
    for now in range(0, 60 * SECOND, SECOND // 10):
        if now == aimed_ends_s * SECOND:
            generator.update(begun["deaf-leader"].replace(time=now, value={"id": 3, "evidence": {"verified": True}}))
        op = generator.next(Context(now, (NEMESIS,), {NEMESIS: NEMESIS}, Streams(1)))
        if isinstance(op, Op) and op.time <= now:
            begun[op.f] = op
    assert earliest_s <= begun["start-pause"].time / SECOND <= latest_s


@pytest.mark.parametrize(
    ("held", "skips", "starts"),
    [(range(8, 30), False, [5, 30, 35]), (range(8, 30), True, [5, 35]), (range(8), True, [8, 15, 35])],
)
def test_a_fault_that_was_held_back_is_skipped_on_request_unless_it_is_the_first(held, skips, starts):
    faults = [replace(TRANSFER, id=at, start=at * SECOND) for at in (5, 15, 35)]
    assert [time for time, _ in play(faults, lambda *_: False, held=held, skips=skips)] == starts
