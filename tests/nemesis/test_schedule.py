"""Schedules: the properties that hold for every seed."""

import itertools
import sys

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.fault import LastingFault
from quorumquake.nemesis.registry import FAULTS, NEMESES
from quorumquake.nemesis.schedule import Schedule, draw_schedule
from quorumquake.nemesis.schedule_builder import REPEAT_AFTER_NS, REST_NS
from quorumquake.nemesis.situation import Topology
from tests.nemesis.any_cluster import ZONES
from tests.support import properties

TOPOLOGY = Topology(("pd1", "pd2", "pd3"), ("kv1", "kv2", "kv3", "kv4", "kv5"), 8, (2, 4, 6), zones=ZONES, tick_ms=1000)

seeds = st.integers(0, 2**32)
kind_sets = st.lists(st.sampled_from(list(FAULTS)), min_size=1, unique=True)
intervals = st.integers(SECOND // 2, 30 * SECOND)
limits = st.integers(10 * SECOND, 300 * SECOND)


def draw(seed: int, kinds: list[str], interval: int = 5 * SECOND, limit: int = 60 * SECOND) -> Schedule:
    return draw_schedule(kinds, TOPOLOGY, Streams(seed), interval_ns=interval, limit_ns=limit)


@settings(deadline=None)
@given(seeds, kind_sets, intervals, limits)
def test_faults_are_sorted_and_end_before_the_limit(seed, kinds, interval, limit):
    faults = draw(seed, kinds, interval, limit).faults
    assert [f.start for f in faults] == sorted(f.start for f in faults)
    assert len({f.id for f in faults}) == len(faults)
    for fault in faults:
        assert 0 <= fault.start <= fault.stop < limit
        assert (fault.duration > 0) == isinstance(FAULTS[fault.kind], LastingFault)


@settings(deadline=None)
@given(seeds, kind_sets, intervals, limits)
def test_every_requested_kind_occurs(seed, kinds, interval, limit):
    assert {fault.kind for fault in draw(seed, kinds, interval, limit).faults} == set(kinds)


@settings(deadline=None)
@given(seeds, kind_sets, intervals, limits)
def test_faults_of_one_kind_do_not_overlap(seed, kinds, interval, limit):
    faults = draw(seed, kinds, interval, limit).faults
    for kind in kinds:
        mine = [fault for fault in faults if fault.kind == kind]
        if isinstance(FAULTS[kind], LastingFault) and kind != "raft-messages":  # these are meant to meet
            assert all(b.start >= a.stop + REST_NS for a, b in itertools.pairwise(mine))


@settings(deadline=None)
@given(seeds, kind_sets, kind_sets)
def test_plans_do_not_depend_on_the_other_kinds(seed, kinds, others):
    """The n-th fault of a kind has the same plan; only its time may differ."""
    for kind in set(kinds) & set(others):
        a, b = (
            [f.plan for f in draw(seed, group).faults if f.kind == kind and not {"beside", "again"} & set(f.plan)]
            for group in (kinds, others)
        )
        shorter = min(len(a), len(b))
        assert a[:shorter] == b[:shorter]


@settings(deadline=None)
@given(seeds, kind_sets)
def test_the_order_of_the_requested_kinds_does_not_matter(seed, kinds):
    assert draw(seed, kinds) == draw(seed, kinds[::-1])


@pytest.mark.long
def test_the_effort_grows_with_the_length_of_the_run_and_not_faster():
    """Drawing the faults of two days took minutes."""

    def calls(limit: int) -> int:
        count = itertools.count()
        sys.setprofile(lambda frame, event, argument: next(count) if event == "call" else None)
        try:
            draw(3, ["partition", "kill", "pause", "clock-skew", "split"], limit=limit)
        finally:
            sys.setprofile(None)
        return next(count)

    assert calls(4 * 3600 * SECOND) < 5 * calls(3600 * SECOND)


@settings(deadline=None)
@given(seeds, kind_sets)
def test_a_schedule_is_plain_json(seed, kinds):
    schedule = draw(seed, kinds)
    assert msgspec.json.decode(msgspec.json.encode(schedule), type=Schedule) == schedule


def test_the_interval_is_kept_on_average():
    starts = [fault.start for fault in draw(3, ["split", "pd-transfer", "leader-transfer"], limit=1000 * SECOND).faults]
    assert 195 <= len(starts) <= 200


def test_there_is_one_split_for_each_possible_key():
    kinds = [fault.kind for fault in draw(3, ["split"], limit=1000 * SECOND).faults]
    assert kinds == ["split"] * 5


def test_all_variants_are_drawn():
    """Some seeds together contain every way to choose targets and every shape."""
    plans = [f.plan for seed in range(60) for f in draw(seed, ["partition", "kill", "pause", "clock-skew"]).faults]
    assert {plan["shape"] for plan in plans if "shape" in plan} == {
        "alone",
        "from-stores",
        "halves",
        "minority",
        "one-way",
        "ring",
        "bridge",
    }
    assert {"one", "minority", "majority", "all", "stores", "pd-leader", "region-leader", "isolated", "some"} <= {
        plan["on"] for plan in plans
    }
    assert any("period_ms" in plan for plan in plans)


@settings(deadline=None)
@given(seeds)
def test_clock_faults_of_all_stay_within_the_assumptions(seed):
    kinds = [kind for kind, fault in FAULTS.items() if fault.in_all and not fault.beyond_assumptions]
    for fault in draw(seed, kinds).faults:
        for ppm in fault.plan.get("ppm", []):
            assert 0 < abs(ppm) <= 20_000
        for offset in fault.plan.get("offsets_ms", []):
            assert 100 <= abs(offset) <= 300_000


DISRUPTIVE = ["partition", "kill", "pause"]


@settings(deadline=None)
@given(seeds)
def test_most_disruptive_faults_are_followed_by_time_to_recover(seed):
    faults = [f for f in draw(seed, DISRUPTIVE, limit=1200 * SECOND).faults if "again" not in f.plan]
    first, rest = faults[:3], faults[3:]
    assert {fault.kind for fault in first} == set(DISRUPTIVE)
    overlapping = sum(b.start < a.stop for a, b in itertools.pairwise(rest))
    assert 0 < overlapping < len(rest) // 3


@settings(deadline=None)
@given(seeds, limits)
def test_a_repeated_partition_has_the_same_plan_and_duration(seed, limit):
    faults = draw(seed, ["partition", "clock-skew", "kill"], limit=limit).faults
    partitions = [fault for fault in faults if fault.kind == "partition"]
    for before, repeated in itertools.pairwise(partitions):
        if "again" in repeated.plan:
            assert repeated.plan == {**before.plan, "again": before.plan.get("again", 0) + 1}
            assert (repeated.start - before.stop, repeated.duration) == (REPEAT_AFTER_NS, before.duration)


def test_leaders_are_often_cut_off_until_locks_expire_or_others_are_elected():
    faults = [fault for seed in range(60) for fault in draw(seed, ["partition"]).faults]
    cut_off = [f for f in faults if f.plan["on"] == "region-leader" and f.plan["shape"] in {"alone", "from-stores"}]
    assert len(cut_off) > len(faults) // 2
    longer = {seconds: sum(f.duration > seconds * SECOND for f in cut_off) for seconds in (3, 10, 16)}
    assert longer[3] > 0.85 * len(cut_off)
    assert len(cut_off) // 8 < longer[16] <= longer[10] < len(cut_off) // 2
    assert any("again" in fault.plan for fault in cut_off)


small_topologies = st.builds(
    lambda pds, stores, keys, aspects: Topology(
        tuple(f"pd{i + 1}" for i in range(pds)),
        tuple(f"kv{i + 1}" for i in range(stores)),
        keys,
        tuple(range(0, keys, 2)),
        tuple(sorted(aspects)),
    ),
    st.integers(1, 3),
    st.integers(1, 4),
    st.integers(0, 3),
    st.sets(st.sampled_from(["loss", "delay", "duplicate", "rate"]), min_size=1),
)


@settings(deadline=None)
@given(seeds, kind_sets, small_topologies)
def test_every_plan_has_a_target_in_the_smallest_cluster(seed, kinds, topology):
    several = {"zone-loss", *NEMESES["aimed"].kinds, *NEMESES["raft"].kinds}  # these need several stores
    kinds = [kind for kind in kinds if kind not in (*several, *NEMESES["outage"].kinds)]
    schedule = draw_schedule(kinds, topology, Streams(seed), interval_ns=2 * SECOND, limit_ns=60 * SECOND)
    for fault in schedule.faults:
        if "on" in fault.plan:
            assert fault.plan["nodes"]
            assert set(fault.plan["nodes"]) <= set(topology.servers)
        assert fault.plan.get("key", 0) < max(1, topology.keys)


@settings(deadline=None)
@given(seeds, st.sets(st.sampled_from(["loss", "delay", "duplicate", "reorder", "rate"]), min_size=1))
def test_the_network_is_degraded_only_in_available_aspects(seed, aspects):
    topology = Topology(("pd1",), ("kv1", "kv2"), 0, (), tuple(sorted(aspects)))
    if aspects == {"reorder"}:
        return  # needs a delay
    seen = set()
    for number in range(200):
        plan = FAULTS["network"].draw(Streams(seed)("test", number), topology)
        values = {"loss": "loss_ppm", "delay": "delay_ms", "duplicate": "duplicate_ppm", "rate": "kbit"}
        values["reorder"] = "reorder_ppm"
        wrong = {aspect for aspect, name in values.items() if plan.get(name)}
        assert wrong
        assert wrong <= aspects
        assert "reorder" not in wrong or "delay" in wrong
        seen |= wrong
    assert seen == (aspects if "delay" in aspects else aspects - {"reorder"})


@pytest.mark.parametrize("limit", [8, 20, 60, 120, 300])
def test_fixed_times_do_not_depend_on_other_kinds(limit):
    alone = draw(5, ["stale-lease"], limit=limit * SECOND)
    beside = draw(5, ["kill", "stale-lease", "partition", "split"], limit=limit * SECOND)
    assert [
        (f.start, f.duration, f.plan) for f in beside.faults if f.kind == "stale-lease"
    ] == [(f.start, f.duration, f.plan) for f in alone.faults]  # fmt: skip
    times = [(fault.start // SECOND, fault.stop // SECOND) for fault in alone.faults]
    assert (
        times
        == {
            8: [(2, 7)],
            20: [(5, 19)],
            60: [(10, 35)],
            120: [(10, 35), (55, 80)],
            300: [(10 + 45 * i, 35 + 45 * i) for i in range(6)],
        }[limit]
    )


@settings(deadline=None)
@given(seeds, st.sampled_from([30, 60, 120, 600]))
def test_no_other_fault_starts_during_a_rolling_restart(seed, limit):
    """It occurs at least once, as the last fault of a round."""
    kinds = ["rolling-restart", "partition", "kill", "pause", "split", "shuffle"]
    faults = draw(seed, kinds, limit=limit * SECOND).faults
    rolls = [fault for fault in faults if fault.kind == "rolling-restart"]
    assert len(rolls) > limit // 300
    assert {fault.kind for fault in faults if fault.start <= rolls[0].start} >= {*kinds}
    for roll in rolls:
        end = roll.start + 8 * SECOND * len(TOPOLOGY.servers)
        assert [f.kind for f in faults if roll.start < f.start < end and "again" not in f.plan] == []
    alone = [roll for roll in rolls if not any(f.start < roll.start < f.stop for f in faults)]
    assert len(alone) >= len(rolls) - 1  # the first one may have no time to wait


def test_a_schedule_without_kinds_is_empty():
    assert draw(1, []).faults == ()


DRY_RUN = """\
   5.407 s                 pd-transfer
   8.618 s  for 1.000 s    kill             the leader of key 3's region (else kv5)
  13.347 s                 split            key 5
  22.079 s  for 1.000 s    network          kv3; loss_ppm 50000; delay_ms 0; links with all servers and clients
  22.515 s  for 5.000 s    partition        the leader of key 0's region (else kv5); shape one-way; lost in; links <- all other servers
  25.003 s  for 2.512 s    clock-skew       the cut-off store, or the leader of key 0's region (else kv5); offsets_ms -30000; beside partition
  30.515 s  for 5.000 s    partition        the leader of key 0's region (else kv5); shape one-way; lost in; again 1; links <- all other servers
  31.942 s  for 20.000 s   clock-skew       pd2; offsets_ms 10000
  33.154 s  for 3.000 s    network          pd1; loss_ppm 20000; delay_ms 0; links with all servers and clients
  38.077 s                 pd-transfer
  38.515 s  for 5.000 s    partition        the leader of key 0's region (else kv5); shape one-way; lost in; again 2; links <- all other servers
  47.171 s  for 12.827 s   partition        the leader of key 2's region (else kv1); shape alone; links <-> all other servers
  49.545 s                 split            key 0
  52.633 s  for 4.000 s    network          the leader of key 1's region (else kv1); loss_ppm 50000; delay_ms 0; links with all servers and clients
  52.942 s  for 7.056 s    clock-skew       the cut-off store, or the leader of key 2's region (else kv1); offsets_ms -120000; beside partition
  57.932 s                 split            key 1
"""  # noqa: E501


def test_the_schedule_of_a_seed_does_not_change():
    """Users keep seeds. If this text changes, the schedules of all seeds change."""
    kinds = ["partition", "clock-skew", "split", "network", "kill", "pd-transfer"]
    assert draw(10, kinds).describe() == DRY_RUN.strip("\n")


@pytest.mark.parametrize("kind", FAULTS)
def test_every_kind_can_be_described(kind):
    for seed in range(3 * properties.SEEDS):
        lines = draw(seed, [kind]).describe().splitlines()
        assert lines
        assert all(kind in line for line in lines)
