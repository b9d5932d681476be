"""A replica that differs from the others is found, although clients have seen nothing of it during the run."""

import asyncio
from collections import Counter

import pytest
from msgspec.structs import replace

from quorumquake.checkers.invariants import Invariant
from quorumquake.cluster.api.store import ReplicaRead
from quorumquake.cluster.sim.mvcc import WRITE
from quorumquake.cluster.sim.region_machine import RegionMachine, WriteEntry
from quorumquake.harness.core.generator_simulation import perfect, simulate
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import AWAIT_REPLICAS, FAIL, INFO, INVOKE, LEAD_FROM, NEMESIS, OK, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.columns import OK_CODE, PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.run.plan import make_spec
from quorumquake.workloads.parts.modes import Modes
from quorumquake.workloads.parts.registry import make_workload
from quorumquake.workloads.parts.values import encode
from quorumquake.workloads.replicas import find_differing_replicas
from tests.checkers.collections.writing import Writer

REPLICAS = 3


@pytest.mark.long
def test_a_replica_that_skipped_writes_is_found(judged, monkeypatch):
    applied: Counter[tuple[int, int]] = Counter()
    apply = RegionMachine.apply

    def skip_on_the_last_replica(machine, entry):
        if isinstance(entry.data, WriteEntry) and machine.region is not None:
            at = (machine.region.id, entry.index)
            applied[at] += 1
            if applied[at] == REPLICAS and entry.index % 5 == 0:
                rest = tuple(change for change in entry.data.batch if change[0] != WRITE)
                entry = replace(entry, data=replace(entry.data, batch=rest))
        return apply(machine, entry)

    monkeypatch.setattr(RegionMachine, "apply", skip_on_the_last_replica)
    results, _ = judged(workload="replicas", nemesis="none", time_limit=10, seed=1)
    assert "replicas-differ" in results.counts()


@pytest.mark.long
def test_deleted_keys_are_no_anomaly_in_pessimistic_transactions(judged):
    results, _ = judged(workload="replicas", nemesis="none", time_limit=10, rate=20, seed=1, locks="pessimistic")
    assert results.valid is True


def test_all_replicas_are_read_at_one_timestamp(judged):
    """Otherwise a transaction that commits late would look like a difference."""
    _, history = judged(workload="replicas", nemesis="none", time_limit=1, seed=3)
    read = [(op.value["replica"], op.value["ts"]) for op in history.ops(OK_CODE) if op.f == "compare"]
    assert {replica for replica, _ in read} == {0, 1, 2}
    assert len({ts for _, ts in read}) == 1


@pytest.mark.long
def test_replicas_that_are_behind_after_the_faults_catch_up_first(judged):
    results, _ = judged(workload="replicas", time_limit=15, seed=113, locks="pessimistic")
    assert results.valid is True


def make(client):
    spec = make_spec("replicas", cluster="pd://127.0.0.1:1", client=client, workload_options={"keys": 4})
    workload = make_workload("replicas", spec.workload_options, "t")
    workload.modes = Modes.of(spec)
    return workload


class Stores:
    """A client like client-go, of stores that have two of the four keys."""

    pd_addresses = ()

    async def current_timestamp(self):
        return 7

    async def read_replica(self, replica, keys, ts):
        assert ts == 7
        return ReplicaRead({key: encode(5, "w") for key in keys[:2]}, dict.fromkeys(keys, f"kv{replica}"))


@pytest.mark.parametrize(("client", "moves"), [("client-go", False), ("tikv-client", True)])
def test_only_clients_that_cannot_choose_a_replica_need_its_leadership(client, moves):
    ops = simulate(make(client).inspection(None), complete=perfect, nemesis=True)
    assert any(op.f == LEAD_FROM for op in ops) == moves
    assert {op.value["replica"] for op in ops if op.f == "compare"} == {0, 1, 2}


def test_a_replica_that_does_not_answer_becomes_the_leader():
    led = set()

    def complete(op):
        if op.f == LEAD_FROM:
            led.add(op.value["replica"])
        answers = op.f == LEAD_FROM or op.value["replica"] != 1 or 1 in led
        return SECOND, op.replace(type=OK if answers else FAIL, value={**op.value, "ts": 7})

    ops = simulate(make("client-go").inspection(None), complete=complete)
    assert led == {1}
    assert {op.value["replica"] for op in ops if op.f == "compare" and op.type == OK} == {0, 1, 2}


def test_the_history_says_which_store_has_answered():
    client = make("client-go").client(Stores())
    done = asyncio.run(client.invoke(Op(0, 0, 1, INVOKE, "compare", {"replica": 1, "ts": None})))
    assert done.type == OK
    assert done.value == {"replica": 1, "ts": 7, "data": [(0, 5), (1, 5)], "stores": {"kv1": [0, 1, 2, 3]}}


def decide(writer):
    history = History.from_ops(writer.ops, PlainEncoder())
    verdict = Invariant("replicas", find_differing_replicas).check(history, CheckContext())
    return verdict.valid, verdict.note


def judge(*answers):
    writer = Writer()
    for replica, (value, stores) in enumerate(answers):
        writer.do(0, "compare", None, {"replica": replica, "ts": 7, "data": [[0, value]], "stores": stores})
    return decide(writer)


def test_each_key_must_come_from_three_stores():
    read = [(5, {name: [0, 1]}) for name in ("kv1", "kv2", "kv3")]
    assert judge(*read) == (True, "")
    assert judge(*read[:2]) == ("unknown", "only 2 of 3 replicas were read")
    twice = (5, {"kv1": [1], "kv3": [0]})
    assert judge(*read[:2], twice) == ("unknown", "some keys were read from only 2 of 3 stores")
    assert judge(*read[:2], (6, {"kv3": [0, 1]}))[0] is False


def test_only_comparisons_at_one_timestamp_are_compared():
    """Several clients read the first replica at the same time, each at a new timestamp."""
    writer = Writer().begin(9, "compare", {"replica": 0, "ts": None})
    for replica in range(3):
        value = {"replica": replica, "ts": 7, "data": [[0, 5]], "stores": {f"kv{replica}": [0]}}
        writer.do(0, "compare", None, value)
        if replica == 0:
            writer.end(9, {"replica": 0, "ts": 6, "data": [[0, 4]], "stores": {"kv0": [0]}})
    assert decide(writer) == (True, "")


def test_all_five_replicas_are_read_and_required_if_pd_wants_five():
    five = {"evidence": {"verified": True, "measured": {"replicas": 5}}}
    inspection = make("client-go").inspection(None)
    inspection.update(waited := Op(0, 0, NEMESIS, INFO, AWAIT_REPLICAS, five))
    ops = simulate(inspection, complete=perfect, nemesis=True)
    assert {op.value["replica"] for op in ops if op.f == "compare"} == set(range(5))

    writer = Writer()
    writer.ops.append(waited)
    for replica in range(4):
        writer.do(0, "compare", None, {"replica": replica, "ts": 7, "data": [], "stores": {f"kv{replica}": [0]}})
    assert decide(writer) == ("unknown", "only 4 of 5 replicas were read")
