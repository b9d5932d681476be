"""Which snapshots are judged when garbage is collected, and when a run proves that this happened."""

import asyncio
from functools import partial

import pytest

from quorumquake.checkers.invariants import Invariant
from quorumquake.cluster.api.errors import RefusedByServer, StoreError, UnavailableBeforeCommit, Undetermined
from quorumquake.harness.core.generator_simulation import simulate
from quorumquake.harness.core.generators import clients
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.workloads import time_travel
from quorumquake.workloads.parts.registry import make_workload, workload_options
from tests.checkers.collections.writing import Writer

TOTAL = 200
PROVED = {"verified": True, "measured": {"old_versions": 3, "left": 0}}
KEPT = {"verified": False, "measured": {"old_versions": 3, "why": "they cannot compact"}}


def judge(writer):
    checker = Invariant("old-snapshots", partial(time_travel.find_changed_snapshots, TOTAL))
    return checker.check(History.from_ops(writer.ops, PlainEncoder()), CheckContext())


def read(writer, ts, *balances):
    return writer.do(0, "read", {"ts": ts}, {"ts": ts, "balances": list(balances)})


def changed_after(result, kind):
    """Judge a snapshot at 10 that changes after a collection up to 20 has ended like this."""
    writer = read(Writer(), 10, 100, 100).do(1, "collect", {"safe_point": 20}, result, kind)
    verdict = judge(read(writer, 10, 90, 110))
    return verdict.valid, verdict.note


def test_snapshots_below_the_safe_point_may_change():
    assert changed_after({"safe_point": 20, "evidence": PROVED}, "ok") == (True, "")


def test_snapshots_may_change_if_the_outcome_of_the_collection_is_unknown():
    valid, note = changed_after({"safe_point": 20}, "info")
    assert valid == "unknown"
    assert "never succeeded" in note


def test_snapshots_may_not_change_if_the_cluster_refused_the_collection():
    assert changed_after({}, "fail")[0] is False


def test_a_collection_without_an_answer_counts():
    writer = read(Writer(), 10, 100, 100).begin(1, "collect", {"safe_point": 20})
    assert judge(read(writer, 10, 90, 110)).valid is True


@pytest.mark.parametrize(("proofs", "valid"), [([KEPT], "unknown"), ([PROVED, KEPT], True), ([KEPT, PROVED], True)])
def test_old_versions_must_be_seen_to_disappear(proofs, valid):
    writer = read(Writer(), 30, 100, 100)
    for proof in proofs:
        writer.do(1, "collect", {"safe_point": 20}, {"safe_point": 20, "evidence": proof})
    verdict = judge(writer)
    assert verdict.valid == valid
    assert ("they cannot compact" in verdict.note) == (valid != True)  # noqa: E712


@pytest.mark.long
def test_the_simulated_cluster_collects_garbage_after_the_faults(judged):
    results, history = judged(workload="time-travel", time_limit=40, seed=2)
    assert results.valid is True
    final = [op for op in history.ops() if op.is_final and op.type == OK]
    assert final[0].f == "collect"
    assert {op.f for op in final[1:]} == {"read"}
    assert len({op.value["ts"] for op in final[1:]}) > time_travel.READ_AGAIN
    assert all(op.value["ts"] >= final[0].value["safe_point"] for op in final[1:])


def make(name="time-travel", **options):
    return make_workload(name, workload_options(name, options), "t")


class Servers:
    """Servers that learn the safe point only at the second compaction, as a client sees them."""

    pd_addresses = ()

    def __init__(self, refusal=None, old=5):
        self.refusal, self.old, self.compactions, self.safe_point = refusal, old, 0, 0

    async def current_timestamp(self):
        return 100_000 << 18

    async def collect_garbage(self, safe_point):
        if self.refusal:
            raise self.refusal
        self.safe_point = safe_point
        return safe_point

    async def count_old_versions(self, keys, safe_point):
        assert len(keys) == 8
        assert safe_point == 75_000 << 18
        return 0 if self.compactions > 1 else self.old

    async def compact(self):
        self.compactions += 1
        if self.compactions == 1:
            raise StoreError("a store is down")
        return 3


def collect(servers, monkeypatch):
    monkeypatch.setattr(time_travel, "COMPACT_EVERY_S", 0)
    client = make().client(servers)
    return asyncio.run(client.invoke(Op(0, 0, 1, INVOKE, "collect", {})))


def test_the_stores_compact_until_old_versions_are_gone(monkeypatch):
    servers = Servers()
    done = collect(servers, monkeypatch)
    measured = {"old_versions": 5, "compacted": 3, "left": 0}
    assert done.value == {"safe_point": 75_000 << 18, "evidence": {"verified": True, "measured": measured}}
    assert servers.safe_point == 75_000 << 18
    assert servers.compactions == 2


def test_a_short_run_has_nothing_to_collect(monkeypatch):
    done = collect(Servers(old=0), monkeypatch)
    assert done.value["evidence"]["verified"] is False
    assert "25 s" in done.value["evidence"]["measured"]["why"]


@pytest.mark.parametrize(
    ("error", "kind", "may_be_in_force"),
    [(RefusedByServer, "fail", False), (Undetermined, "info", True), (UnavailableBeforeCommit, "fail", True)],
)
def test_only_a_refusal_takes_the_safe_point_back(monkeypatch, error, kind, may_be_in_force):
    done = collect(Servers(error("PD")), monkeypatch)
    assert done.type == kind
    assert ("safe_point" in done.value) == may_be_in_force


def test_commits_below_the_safe_point_are_not_read_back():
    """They would look as if they had changed nothing."""
    ops = []
    for number, ts in enumerate((10, 20, 21)):
        ops.append(Op(2 * number, 0, 0, INVOKE, "transfer", [0, 1, 5]))
        ops.append(ops[-1].replace(index=2 * number + 1, type=OK, ext={"written": [0, 1], "commit_ts": ts}))
    ops += [Op(6, 0, 0, INVOKE, "collect", {}), Op(7, 0, 0, OK, "collect", {"safe_point": 20})]
    history = History.from_ops(ops, PlainEncoder())
    asked = simulate(clients(make().readback_generator(history, 1.0, [])))
    assert [op.value["of"] for op in asked if op.type == INVOKE] == [4]
