"""Which records of probes prove a stall, which excuse it, and which leave it in doubt."""

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from quorumquake.checkers.stalls.checker import StallChecker
from quorumquake.cluster.tikv.settings.timers import timers_of
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.records.stalls.bound import Timers
from quorumquake.harness.records.stalls.probes import (
    PROBES,
    Attempt,
    Begin,
    Comparison,
    Conditions,
    End,
    ReplicaRecords,
    ReplicaState,
    Sweep,
)

STORES = ("kv1", "kv2", "kv3")
MEMBERS = ("pd1", "pd2", "pd3")
PROMPT = dict.fromkeys((*STORES, *MEMBERS), 5)
STATE = ReplicaState("follower", 7, "kv1", 30, 29, 28, (2, 2))
STUCK = Attempt(
    "region", 4, node="kv1", error="ServerIsBusy", leaders=("kv1",), voters=(STORES,), epoch=(2, 2),
    replicas=dict.fromkeys(STORES, STATE),
)  # fmt: skip
SERVED = [Attempt("timestamps", node="pd1"), Attempt("region", 9, node="kv2")]
HISTORY = History.from_ops([Op(0, 0, 0, INVOKE, "read")], PlainEncoder())
UNKNOWN = "unknown"


def sweep(*attempts, lag_ms=0, slow=(), **faults):
    return Sweep(0, 0, lag_ms, PROMPT | dict.fromkeys(slow, 1500), Conditions(**faults), [*SERVED, *attempts])


def lines_of(sweeps, *others, is_ours=True):
    """Each sweep takes a second, and the bound is 10 s."""
    timed = [replace(untimed, start=at * SECOND, end=(at + 1) * SECOND) for at, untimed in enumerate(sweeps)]
    return [msgspec.json.encode(entry) for entry in (Begin(Timers(), 10_000, is_ours), *timed, *others, End())]


def judge(lines, **context):
    return StallChecker(PROBES.parse(lines)).check(HISTORY, CheckContext({}, "", **context))


def saying(**changes):
    return replace(STUCK, replicas=dict.fromkeys(STORES, replace(STATE, **changes)))


def led_in(term, **changes):
    return replace(STUCK, replicas=STUCK.replicas | {"kv1": replace(STATE, role="leader", term=term)}, **changes)


CASES = {
    "no fault": (sweep(STUCK), False),
    "dead leader": (sweep(STUCK, gone=("kv1",), slow=("kv1",)), False),
    "leader cut off in one direction": (sweep(STUCK, cuts=(("kv2", "kv1"), ("kv3", "kv1"))), False),
    "leader keeps one follower": (sweep(STUCK, cuts=(("kv2", "kv1"),)), False),
    "leader goes on leading on a hanging disk": (sweep(led_in(7), gone=("kv1",)), True),
    "deposed leader on a hanging disk": (sweep(led_in(6), gone=("kv1",)), False),
    "PD's leader on a hanging disk": (sweep(led_in(7, kind="timestamps"), gone=("kv1",)), False),
    "slow follower": (sweep(STUCK, weak=("kv3",)), False),
    "dead member of PD": (sweep(STUCK, gone=("pd2",)), False),
    "slow leader": (sweep(STUCK, weak=("kv1",)), True),
    "slow leader that only the replicas know": (sweep(saying(leader="kv3"), weak=("kv3",)), True),
    "merge into a region that a slow store may lead": (sweep(saying(merges_into=5), weak=("kv3",)), True),
    "leader cut off from PD": (sweep(STUCK, cuts=(("kv1", "pd1"),)), True),
    "slow leader of PD": (sweep(STUCK, weak=("pd1",)), True),
    "no majority": (sweep(STUCK, gone=("kv1", "kv2")), True),
    "majority not connected": (sweep(STUCK, gone=("kv1",), cuts=(("kv2", "kv3"),)), True),
    "no majority of the old voters": (sweep(replace(STUCK, voters=(STORES, ("kv1", "kv2"))), gone=("kv2",)), True),
    "lost messages": (sweep(STUCK, excuses=("raft-messages",)), True),
    "late answers": (sweep(replace(STUCK, is_late=True)), True),
    "live lock": (sweep(replace(STUCK, kind="key", lock="alive")), True),
    "lock that was never resolved": (sweep(replace(STUCK, kind="resolved-ts", lock="untried")), True),
    "lock that returns": (sweep(replace(STUCK, kind="key", lock="resolved")), False),
    "resolved ts on a hanging disk": (sweep(replace(STUCK, kind="resolved-ts"), gone=("kv1",)), True),
    "replica on a dead store": (sweep(replace(STUCK, kind="replica", name="kv3"), gone=("kv3",)), True),
    "replica on a slow store": (sweep(replace(STUCK, kind="replica", name="kv3"), slow=("kv3",)), UNKNOWN),
    "lock that cannot be resolved": (sweep(replace(STUCK, kind="key", lock="undecided")), UNKNOWN),
    "starved harness": (sweep(STUCK, lag_ms=1500), UNKNOWN),
    "leader slow without a fault": (sweep(STUCK, slow=("kv1",)), UNKNOWN),
    "slow rest of the majority": (sweep(STUCK, gone=("kv1",), slow=("kv2",)), UNKNOWN),
    "no status port": (sweep(replace(STUCK, replicas=dict.fromkeys(STORES, "no answer"))), UNKNOWN),
    "outdated route": (sweep(saying(epoch=(2, 3))), UNKNOWN),
}


@pytest.mark.parametrize("case", CASES)
def test_a_failure_beyond_the_bound_is_judged_by_its_circumstances(case):
    repeated, valid = CASES[case]
    assert judge(lines_of([repeated] * 12)).valid == valid
    assert judge(lines_of([repeated] * 10)).valid is True


@pytest.mark.parametrize(
    "between",
    [
        sweep(Attempt("region", 4)),
        sweep(replace(STUCK, mark=1)),
        sweep(STUCK, gone=("kv3",)),
        sweep(excuses=("split",)),
    ],
)
def test_progress_or_another_fault_starts_the_bound_again(between):
    assert judge(lines_of([*[sweep(STUCK)] * 9, between, *[sweep(STUCK)] * 9])).valid is True


@pytest.mark.parametrize("hiccup", [sweep(STUCK, lag_ms=1500), sweep()])
def test_a_hiccup_hides_no_stall(hiccup):
    assert judge(lines_of([*[sweep(STUCK)] * 9, hiccup, *[sweep(STUCK)] * 9])).counts == {"stalled-region": 1}


@pytest.mark.long
@given(st.lists(st.integers(1, 10), min_size=6, max_size=12))
def test_a_machine_that_is_slow_half_of_the_time_proves_nothing(lengths):
    sweeps = [entry for n in lengths for entry in [sweep(STUCK)] * n + [sweep(STUCK, slow=STORES)] * n]
    assert judge(lines_of(sweeps)).valid == UNKNOWN


def test_the_finding_has_the_region_the_time_the_error_and_the_replicas():
    (anomaly,) = judge(lines_of([sweep(), *[sweep(STUCK)] * 14])).anomalies
    assert (anomaly.start_ns, anomaly.end_ns) == (SECOND, 15 * SECOND)
    for fact in ("region 4", "14 s", "ServerIsBusy", "kv3: follower in term 7, leader kv1", "applied 28"):
        assert fact in anomaly.explanation


def test_an_excused_outage_is_a_number():
    verdict = judge(lines_of([sweep(STUCK, weak=("kv1",))] * 30))
    assert (verdict.valid, verdict.details["longest_outage_ns"]) == (True, 30 * SECOND)


def test_a_stall_of_a_cluster_with_unknown_faults_is_unknown():
    verdict = judge(lines_of([sweep(STUCK)] * 12, is_ours=False))
    assert verdict.valid == UNKNOWN
    assert "region 4" in verdict.note


def test_the_library_is_blamed_only_if_it_keeps_failing_under_one_leader():
    failing = replace(STUCK, kind="library", name="k", failures=(SECOND,) * 5)
    lines = lines_of([sweep(failing)] * 12)
    assert [judge(lines, client_anomalies=how).valid for how in (UNKNOWN, "fail", "ignore")] == [UNKNOWN, False, True]
    assert not judge(lines_of([sweep(), sweep(), *[sweep(failing)] * 12])).counts  # its failures came before
    assert not judge(lines_of([*[sweep(failing)] * 6, *[sweep(replace(failing, node="kv2"))] * 6])).counts
    assert judge(lines_of([sweep(failing, replace(STUCK, region=5))] * 12)).counts == {"stalled-region": 1}


@pytest.mark.parametrize(
    ("applied", "keys", "valid"),
    [
        ((8, 8), {"a": "1"}, True),
        ((8, 8), {"a": "2"}, False),
        ((8, 8), {}, False),
        ((8, 9), {}, True),
        ((7, 7), {}, True),
    ],
)
def test_replicas_must_agree_at_the_same_index(applied, keys, valid):
    replicas = {"kv1": ReplicaRecords((8, 8), {"a": "1"}), "kv2": "no answer", "kv3": ReplicaRecords(applied, keys)}
    assert judge(lines_of([sweep()], Comparison(0, 4, 0, replicas))).valid == valid


def test_a_damaged_record_is_unknown_and_keeps_what_it_had_proved():
    begin, once, end = lines_of([sweep(STUCK)])
    for lines in ([], [once, end], [begin, once], [begin, end], [begin, once[:20], end], [begin, *[once] * 20, end]):
        assert judge(lines).valid == UNKNOWN
    assert judge([*lines_of([sweep(STUCK)] * 12)[:-1], b"\xff"]).valid is False


def test_the_bound_follows_the_settings():
    quick = {"raft-base-tick-interval": "200ms", "pd-store-heartbeat-tick-interval": "3s"}
    assert timers_of({}, {}) == Timers()
    assert timers_of({"raftstore": quick, "resolved-ts": {"enable": False}}, {}).bound_ms == 64_000
    assert timers_of({"raftstore": {"raft-max-election-timeout-ticks": 50}}, {"lease": 60}).bound_ms == 392_000


@pytest.mark.parametrize(("bandwidth", "longer_ms"), [("0KB", 0), ("100KB", 6_000)])
def test_the_delay_of_a_quota_lengthens_the_bound(bandwidth, longer_ms):
    quota = {"foreground-write-bandwidth": bandwidth, "max-delay-duration": "3s"}
    assert timers_of({"quota": quota}, {}).bound_ms - timers_of({}, {}).bound_ms == longer_ms
