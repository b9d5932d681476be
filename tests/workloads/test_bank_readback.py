"""Which transfers are read back, in which order, and how often."""

import itertools

import pytest

from quorumquake.checkers.bank.columns import BANK_ENCODER
from quorumquake.harness.config.given_options import resolve_workload_options
from quorumquake.harness.core.generator_simulation import perfect, simulate
from quorumquake.harness.core.generators import clients
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.phases import readback
from quorumquake.harness.run.plan import make_spec
from quorumquake.workloads.bank import Bank as BankWorkload
from quorumquake.workloads.parts.readback import ATTEMPTS, READBACK_LIMIT_NS, RETRY_NS
from quorumquake.workloads.parts.registry import make_workload
from tests.checkers.conftest import Bank, follow


@pytest.fixture
def recorded():
    """Transfers 1 to 40 with a commit_ts, one without, one that failed, one of which nobody knows, and a read."""
    bank, records = Bank(), [[1, 100, 0, 0, -1], [0, 100, 0, 0, -1]]
    for number in range(1, 41):
        bank.transfer(0, number, records, commit_ts=10 * number)
        records = follow(number, records)
    bank.transfer(0, 41, records, commit_ts=None)
    bank.transfer(0, 42, records, "fail", commit_ts=420).read(0, 43, sorted(records))
    bank.transfer(0, 44, records, "info", commit_ts=440)
    return bank.history()


def done(history, share=0.0, anomalies=(), complete=perfect, **more):
    workload = BankWorkload(resolve_workload_options(BankWorkload.OPTIONS, {}), "t")
    workload.unique = itertools.count(100)
    return simulate(workload.readback_generator(history, share, list(anomalies)), complete=complete, **more)


def asked(ops):
    return [op for op in ops if op.type == INVOKE]


def test_a_share_of_one_reads_back_every_commit(recorded):
    ops = asked(done(recorded, 1.0))
    assert [op.value["of"] for op in ops] == list(range(1, 41))
    assert {op.f for op in ops} == {"readback"}
    assert ops[2].value == {"id": 102, "of": 3, "ts": 30, "accounts": [0, 1]}
    BANK_ENCODER.encode(ops[2])


def test_the_share_is_drawn_from_its_own_stream(recorded):
    some = [op.value["of"] for op in asked(done(recorded, 0.5, concurrency=2))]
    assert 10 <= len(some) <= 30
    assert some == sorted(some)
    assert some == [op.value["of"] for op in asked(done(recorded, 0.5, concurrency=7))]
    assert some != [op.value["of"] for op in asked(done(recorded, 0.5, seed=2))]


def test_without_anomalies_a_share_of_zero_reads_nothing_back(recorded):
    assert done(recorded) == []


def test_an_anomaly_causes_all_commits_to_be_read_back(recorded):
    named = [Anomaly("lost-update", [20, 4], ""), Anomaly("wrong-total", [84, 20, 82], "")]
    order = [op.value["of"] for op in asked(done(recorded, 0.0, named))]
    assert order[:2] == [11, 3]
    assert sorted(order) == list(range(1, 41))


@pytest.mark.parametrize("kind", [FAIL, INFO])
def test_failed_readbacks_are_retried_with_a_limit(recorded, kind):
    ops = done(recorded, 1.0, complete=lambda op: (MILLISECOND, op.replace(type=kind)))
    tries = {of: [op.time for op in asked(ops) if op.value["of"] == of] for of in range(1, 41)}
    for times in tries.values():
        assert len(times) == ATTEMPTS
        assert all(later - first >= RETRY_NS for first, later in itertools.pairwise(times))


def test_successful_readbacks_are_not_repeated(recorded):
    ops = done(recorded, 1.0, complete=lambda op: (MILLISECOND, op.replace(type=FAIL if op.value["id"] < 105 else OK)))
    assert len(asked(ops)) == 45


def test_readbacks_below_the_safe_point_are_not_repeated_and_come_last(recorded):
    def complete(op):
        return MILLISECOND, op.replace(type=FAIL, error="below-safe-point") if op.value["ts"] < 205 else op.replace(
            type=OK
        )

    named = [Anomaly("lost-update", [4, 60], "")]
    ops = asked(done(recorded, 0.0, named, complete=complete, concurrency=1))
    assert [op.value["of"] for op in ops] == [3, 31, *(of for of in range(40, 0, -1) if of not in (3, 31))]


def test_the_phase_judges_once_and_has_a_time_limit(recorded):
    spec = make_spec("bank", cluster="pd://127.0.0.1:2379", nemesis="none", seed=1)
    judged = []

    def so_far():
        judged.append(1)
        verdicts = [
            Verdict("a", valid="unknown", anomalies=[Anomaly("x", [8], "")]),
            Verdict("b", valid=False, anomalies=[Anomaly("y", [10], "")]),
        ]
        return Results(verdicts=verdicts), recorded

    phase = clients(readback(make_workload("bank", spec.workload_options, "t"), spec.readback, so_far))
    assert not judged
    ops = simulate(phase, complete=lambda op: (7 * SECOND, op.replace(type=OK)))
    assert judged == [1]
    assert asked(ops)[0].value["of"] == 6
    assert len(asked(ops)) == 27
    assert ops[-1].time < READBACK_LIMIT_NS + 7 * SECOND
