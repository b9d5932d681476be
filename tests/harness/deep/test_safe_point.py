"""The safe point of a deep run stays below every timestamp that is in use."""

import asyncio

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.cluster.api import LOGICAL_BITS
from quorumquake.cluster.sim import percolator, wire
from quorumquake.cluster.sim.mvcc import Mvcc
from quorumquake.harness.core.op import COLLECT, FAIL, INFO, INVOKE, OK, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.deep.feature import Deep
from quorumquake.harness.deep.safe_point import Bounds, SafePoint, collect
from quorumquake.harness.feature import Features
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.shrink.simulated import simulate_and_judge
from quorumquake.harness.workers.pool import WorkerPool
from quorumquake.workloads.set import Set
from tests.harness.workers.badly_behaved import BadlyBehaved
from tests.support.ports import free_port
from tests.support.properties import examples

STALENESS_MS = 12_000
# Each step: a process begins or ends an operation, or PD is asked (None); the seconds before it; a jump of PD's clock.
STEPS = st.tuples(st.sampled_from([0, 1, 2, None]), st.integers(0, 6), st.sampled_from([0, 0, 0, 600]))


@settings(max_examples=examples(500))
@given(st.lists(STEPS, min_size=20, max_size=60))
def test_no_timestamp_in_use_is_ever_below_the_safe_point(steps):
    safe_point, now, ts, collected = SafePoint(STALENESS_MS), 0, 10**9 << LOGICAL_BITS, 0
    running: dict[int, int] = {}  # the start_ts of each open operation
    ended: list[tuple[int, int]] = []  # the end of its prewrites, and its start_ts
    for process, pause_s, jump_s in steps:
        now, ts = now + pause_s * SECOND, ts + 1 + ((pause_s + jump_s) * 1000 << LOGICAL_BITS)
        if process is None:
            safe_point.learn(ts)
        elif process in running:
            safe_point.observe(Op(0, now, process, INFO, "write"))
            ended.append((now + 8 * SECOND, running.pop(process)))
        else:
            safe_point.observe(Op(0, now, process, INVOKE, "write"))
            running[process] = ts
        before, collected = collected, safe_point.advance(now)
        assert before <= collected
        for open_process, start_ts in running.items():
            assert (
                collected <= safe_point.bounds_of(open_process).oldest_ts <= start_ts - (STALENESS_MS << LOGICAL_BITS)
            )
        assert all(collected < start_ts for until, start_ts in ended if until >= now)


def test_an_operation_that_hangs_holds_the_safe_point_until_some_time_after_its_end():
    safe_point = SafePoint()

    def at(second):
        safe_point.learn((1000 + second) * 1000 << LOGICAL_BITS)
        return (safe_point.advance(second * SECOND) >> LOGICAL_BITS) // 1000 - 1000

    at(0)
    assert at(20) == 10
    safe_point.observe(Op(0, 20 * SECOND, 0, INVOKE, "write"))
    assert at(50) == 10
    safe_point.observe(Op(0, 50 * SECOND, 0, INFO, "write"))
    assert (at(55), at(60)) == (20, 50)


@pytest.mark.long
@pytest.mark.parametrize(("workload", "seed"), [("bank", 1), ("backup", 2), ("time-travel", 3)])
def test_no_server_gets_a_read_or_a_prewrite_below_the_safe_point(monkeypatch, workload, seed):
    """PD's clock jumps by minutes in these runs, and operations hang.

    Stale reads do not count: a store that was paused still answers those of operations that ended long ago.
    """
    raised, margins, stale_views = [0], [], [None]

    def without_locks(mvcc, right=Mvcc.without_locks):
        stale_views.append(right(mvcc))
        return stale_views[-1]

    monkeypatch.setattr(Mvcc, "without_locks", without_locks)
    for kind in (wire.Get, wire.BatchGet, wire.Scan, wire.Prewrite, wire.PessimisticLock, wire.ScanLocks):

        def spy(mvcc, command, right=percolator.EVALUATE[kind]):
            if isinstance(command, wire.ScanLocks):  # the first step of a collection
                raised.append(command.max_ts)
            elif mvcc is not stale_views[-1]:
                margins.append((getattr(command, "ts", 0) or command.start_ts) - max(raised))
            return right(mvcc, command)

        monkeypatch.setitem(percolator.EVALUATE, kind, spy)
    spec = make_spec(workload, deep=True, seed=seed, nemesis="clock,pause", time_limit=50, rate=12, staleness=15)
    results, _ = simulate_and_judge(spec)
    assert results.valid is True
    assert max(raised) > 0
    assert min(margins) >= 0


@pytest.mark.long
def test_a_workload_cannot_read_a_snapshot_that_may_be_collected(monkeypatch):
    first = []

    async def read_the_first_snapshot(self, client, f, value):
        if f != "add" or value % 2:
            return await self.transact(client, f, value)
        first.append(await client.store.current_timestamp())
        await client.store.snapshot(first[0])
        return await self.transact(client, f, value)

    monkeypatch.setattr(Set, "perform", read_the_first_snapshot)
    _, history = simulate_and_judge(make_spec("set", deep=True, seed=1, nemesis="none", time_limit=18, rate=4))
    adds = [op for op in history.ops() if op.f == "add" and op.type != INVOKE and not op.value % 2]
    collected_at = min(op.time for op in history.nemesis_ops() if op.f == COLLECT and "safe_point" in op.value)
    assert adds[0].type == OK
    assert {(op.type, op.error_word) for op in adds if op.time > collected_at} == {(FAIL, "too-old")}


@pytest.mark.long
@pytest.mark.tikv_client
def test_the_bounds_of_each_operation_reach_its_client_process():
    oldest = {0: 10, 1: 20}

    async def main():
        workload = BadlyBehaved({}, "run")
        [deep] = Features(make_spec("set", deep=True), [Deep]).each
        deep.client_context = lambda process: Bounds(oldest[process])
        pool = WorkerPool(workload, "run", 6, 30 * SECOND, wrappers=[deep])
        try:
            await pool.start((f"127.0.0.1:{free_port()}",))
            clients = [await pool.open_client(process) for process in oldest]

            async def refused():
                done = [await client.invoke(Op(0, 0, client.process, INVOKE, "snapshot", 15)) for client in clients]
                return [op.error_word == "too-old" for op in done]

            assert await refused() == [False, True]
            oldest[0] = 16
            assert await refused() == [True, True]
            for connection in pool._alive():
                connection.kill("client-killed")
            failed = await collect(pool, Op(0, 0, "nemesis", INFO, COLLECT, {"safe_point": 5}))
            assert (failed.error_word, failed.value) == ("unavailable", {"safe_point": 5})
        finally:
            await pool.close()

    asyncio.run(main())
