"""client-go under faults, on the stand-in. This says nothing about TiKV itself.

``tests/contract`` tests it without faults.
"""

import asyncio
import os
import signal
import subprocess
import sys
from collections import Counter
from pathlib import Path
from typing import Any, cast

import pytest

from quorumquake.cluster.api import LOGICAL_BITS
from quorumquake.cluster.api.errors import (
    Aborted,
    BelowSafePoint,
    RefusedByServer,
    UnavailableBeforeCommit,
    Undetermined,
)
from quorumquake.cluster.api.old_reads import GuardedStore, SafePointWatch
from quorumquake.cluster.tikv.clients.client_go.store import GoStore
from quorumquake.cluster.tikv.clients.driver.protocol import CALL_TIMEOUT_S
from quorumquake.cluster.tikv.external import ExternalCluster
from quorumquake.cluster.tikv.pd.api import PdApi
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.system.aio import until_true
from quorumquake.workloads.parts import payment_client
from quorumquake.workloads.parts.registry import make_workload
from tests.servers.standin.test_tikv_client import (
    read_when_it_works,
    write,
    write_while_pd_restarts,
    write_while_stores_are_killed,
)
from tests.support.processes import ends_within, has_ended

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("client-go")]


def go_process(store: Any) -> Any:
    """The process of client-go that this store uses."""
    return cast("GoStore", store).process()


@pytest.mark.parametrize("mode", ["async", "one-phase"])
def test_modes_that_the_cluster_refuses_fall_back_to_two_phases(standin, mode):
    async def work(cluster: ExternalCluster):
        txn = await cluster.store("a").begin("optimistic", mode)
        await txn.put(b"mode", mode.encode())
        commit_ts = await txn.commit()
        assert txn.start_ts < commit_ts
        return txn.committed_by

    assert standin.in_client(work, client="client-go") == "two-phase"


def test_reads_name_the_store_that_answered(standin):
    async def work(cluster: ExternalCluster):
        store = cluster.store("a")
        await write(store, "optimistic", source=b"1")
        txn = await store.begin("optimistic")
        await txn.get(b"source")
        await txn.get(b"source")  # client-go answers it itself
        snapshot = await store.snapshot(await store.current_timestamp(), "stale")
        await snapshot.get(b"source")
        return txn.read_sources, snapshot.read_sources

    [read], stale = standin.in_client(work, client="client-go")
    assert read.served_as == "leader"
    assert read.store.startswith("127.0.0.1:")
    assert {source.store for source in stale} == {read.store}


def test_keys_that_were_read_ahead_have_the_values_of_ordinary_reads(standin):
    async def work(cluster: ExternalCluster):
        store = cluster.store("a")
        await write(store, "optimistic", ahead1=b"1", ahead2=b"2", ahead3=b"3")
        keys = [b"ahead1", b"ahead2", b"ahead3", b"ahead-absent"]
        txn = await store.begin("optimistic")
        await txn.read_ahead(keys)
        requests = len(txn.read_sources)
        await write(store, "optimistic", ahead1=b"later")
        await txn.put(b"ahead2", b"own")
        await txn.delete(b"ahead3")
        found = [await txn.get(key) for key in keys]
        await txn.rollback()
        return requests, found

    assert standin.in_client(work, client="client-go") == (4, [b"1", b"own", None, None])


def test_the_stand_in_accepts_a_safe_point_but_cannot_compact(standin):
    """So ``time-travel`` is unknown there, and says why."""

    async def work(cluster: ExternalCluster):
        store = cast("GoStore", cluster.store("a"))
        for value in (b"1", b"2", b"3"):
            await write(store, "optimistic", versions=value)
        now = await store.current_timestamp()
        assert await store.count_old_versions([b"versions"], now) == 2
        safe_point = now - (60_000 << LOGICAL_BITS)
        assert await store.collect_garbage(safe_point) == safe_point
        api = PdApi(cluster.pd_addresses, 20)
        assert await api.safe_point() == safe_point
        guarded = GuardedStore(store, SafePointWatch(api.safe_point))
        with pytest.raises(BelowSafePoint):
            await (await guarded.snapshot(safe_point - 1)).get(b"versions")
        assert await (await guarded.snapshot(now)).get(b"versions") == b"3"
        await api.close()
        with pytest.raises(RefusedByServer, match=r"the store at 127\.0\.0\.1:\d+ cannot compact on request"):
            await store.compact()

    standin.in_client(work, client="client-go")


def test_an_answer_of_the_leader_is_not_one_of_its_replica(standin_of_three):
    """Followers of the stand-in refuse to answer."""

    async def work(cluster: ExternalCluster):
        store = cast("GoStore", cluster.store("a"))
        await write(store, "optimistic", replicated=b"1")
        now = await store.current_timestamp()
        found = []
        for replica in range(3):
            try:
                found.append((await store.read_replica(replica, [b"replicated", b"absent"], now)).values)
            except UnavailableBeforeCommit as error:
                assert "was to answer, but the one at" in str(error)  # noqa: PT017
        return found

    assert standin_of_three.in_client(work, client="client-go") == [{b"replicated": b"1"}]


def test_close_rolls_back_open_and_cancelled_transactions(standin):
    async def work(cluster: ExternalCluster):
        other = cluster.store("b")
        await write(other, "optimistic", connected=b"1")
        store = cluster.store("a")
        txn = await store.begin("pessimistic")
        await txn.get_for_update(b"open_go")
        blocked = await store.begin("pessimistic")
        waiting = asyncio.create_task(blocked.get_for_update(b"open_go"))
        await asyncio.sleep(0.1)
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting
        with pytest.raises(Aborted, match="ended"):
            await blocked.put(b"open_go", b"2")
        await store.close()
        await write(other, "optimistic", open_go=b"1")  # raises LockTimeout if a lock remains

    standin.in_client(work, client="client-go")


def test_outcomes_are_true_when_stores_are_killed(standin_of_three):
    """Failed writes are invisible, and acknowledged writes are complete."""
    outcomes, found = write_while_stores_are_killed(standin_of_three, "client-go")
    counts = Counter(word for _, word in outcomes)
    allowed = {"ok": {2}, "info": {0, 2}}  # how many of its two keys a transaction has written
    seen = {name: (name.encode() in found) + (b"z" + name.encode() in found) for name, _ in outcomes}
    wrong = [(name, word, seen[name]) for name, word in outcomes if seen[name] not in allowed.get(word, {0})]
    assert not wrong, counts


def test_errors_are_definite_until_the_commit_is_sent(standin):
    async def work(cluster: ExternalCluster):
        store = cluster.store("a")
        await write(store, "optimistic", frozen_go=b"0")
        prewritten = await store.begin("optimistic")
        await prewritten.put(b"frozen_go", b"1")
        assert await prewritten.get(b"other") is None
        standin.pd.signal(signal.SIGSTOP)
        try:
            store.give_up_after(0.5)
            blocked = await store.begin("optimistic")
            with pytest.raises(UnavailableBeforeCommit):
                await blocked.get(b"frozen_go")
            # It gets no commit_ts. tikv-client cannot prove that nothing was committed; client-go sends no commit.
            store.give_up_after(1)
            with pytest.raises(UnavailableBeforeCommit):
                await prewritten.commit()
        finally:
            standin.pd.signal(signal.SIGCONT)
        store.give_up_after(None)
        return await read_when_it_works(store, [b"frozen_go"])

    assert standin.in_client(work, client="client-go") == {b"frozen_go": b"0"}


def test_a_lost_response_to_a_commit_is_undetermined(standin):
    async def work(cluster: ExternalCluster):
        store = cluster.store("a")
        await write(store, "optimistic", lost_go=b"0")
        txn = await store.begin("optimistic", "async")
        await txn.put(b"lost_go", b"1")
        assert await txn.get(b"other") is None
        standin.stores[0].signal(signal.SIGSTOP)
        store.give_up_after(4)
        try:
            with pytest.raises(Undetermined):  # the prewrite of an async commit is the commit
                await txn.commit()
        finally:
            standin.stores[0].signal(signal.SIGCONT)

    standin.in_client(work, client="client-go")


def test_a_commit_that_waits_for_its_prewrite_fails_for_certain_at_the_deadline(standin):
    async def work(cluster: ExternalCluster):
        store = cast("GoStore", cluster.store("a"))
        await write(store, "optimistic", hurried=b"0")
        txn = await store.begin("optimistic")
        await txn.put(b"hurried", b"1")
        assert await txn.get(b"other") is None
        standin.stores[0].signal(signal.SIGSTOP)
        store.give_up_after(0.3)
        try:
            with pytest.raises(UnavailableBeforeCommit):
                await asyncio.wait_for(txn.commit(), CALL_TIMEOUT_S - 1)
        finally:
            standin.stores[0].signal(signal.SIGCONT)
        store.give_up_after(None)
        return await read_when_it_works(store, [b"hurried"])

    assert standin.in_client(work, client="client-go") == {b"hurried": b"0"}


def test_an_idle_client_of_payments_closes_its_sockets_and_connects_again(standin):
    async def work(cluster: ExternalCluster):
        payment_client.IDLE_S = 0.05  # only in this process
        store = cluster.store("a")
        client = make_workload("payments", {"accounts": 2, "regions": 1, "deadline": 8}, "idle").client(store)
        read = Op(0, 0, payment_client.CONNECTED, INVOKE, "read", {"accounts": [0], "due": 0})

        def has_sockets() -> bool:
            files = Path(f"/proc/{go_process(store).pid}/fd").iterdir()
            return any("socket:" in os.path.realpath(each) for each in files)

        seen = []
        for _ in range(2):
            seen += [
                (await client.invoke(read)).type,
                has_sockets(),
                await until_true(lambda: not has_sockets(), 9, 0.05),
            ]
        return seen

    assert standin.in_client(work, client="client-go") == [OK, True, True] * 2


def test_when_client_go_dies_only_a_commit_is_undetermined(standin):
    async def work(cluster: ExternalCluster):
        store = cluster.store("a")
        await write(store, "optimistic", died=b"0")
        reading, committing, idle = [await store.begin("optimistic") for _ in range(3)]
        for txn in (committing, idle):
            await txn.put(b"died", b"1")
            assert await txn.get(b"other") is None
        process = go_process(store)
        os.kill(process.pid, signal.SIGSTOP)
        open_ones = asyncio.gather(reading.get(b"died"), committing.commit(), return_exceptions=True)
        await asyncio.sleep(0.1)
        os.kill(process.pid, signal.SIGKILL)
        outcomes = [type(outcome) for outcome in await open_ones]
        with pytest.raises(UnavailableBeforeCommit):
            await idle.get(b"died")
        await write(store, "optimistic", died=b"2")  # by a new process
        return outcomes

    assert standin.in_client(work, client="client-go") == [UnavailableBeforeCommit, Undetermined]


LEAVE_BEHIND = """
import asyncio, sys
from quorumquake.cluster.tikv.clients.library import store_opener

async def main():
    store = store_opener("client-go", sys.argv[1:])()
    await store.current_timestamp()
    print(store.process().pid, flush=True)
    await asyncio.sleep(60)

asyncio.run(main())
"""


def test_client_go_ends_with_its_killed_parent(standin):
    with subprocess.Popen(
        [sys.executable, "-c", LEAVE_BEHIND, standin.pd_address], stdout=subprocess.PIPE, text=True
    ) as parent:
        assert parent.stdout is not None
        pid = int(parent.stdout.readline())
        assert not has_ended(pid)
        parent.kill()
    assert ends_within(10, pid)


def test_client_go_reconnects_to_a_restarted_pd(standin, tmp_path):
    assert write_while_pd_restarts(standin, tmp_path, "client-go").endswith("-+++")
