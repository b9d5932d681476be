"""client-go's side of the change feed, with the real PD. The stand-in has no feed; Go's ``tikvtest`` fakes one."""

import asyncio

import pytest

from quorumquake.cluster.api.errors import Aborted, RefusedByServer, UnavailableBeforeCommit
from quorumquake.cluster.api.feed import ChangeFeed, FeedMessage
from quorumquake.cluster.tikv.access import PLAIN
from quorumquake.cluster.tikv.clients.client_go.store import GoStore, GoStores

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("feed-client")]


def with_store(standin, work, access=PLAIN, limit_s=60):
    async def run():
        stores = GoStores([standin.url.removeprefix("pd://")], access=access)
        try:
            await asyncio.wait_for(work(stores.open()), limit_s)
        finally:
            await stores.close()

    asyncio.run(run())


async def find_no_feed(feed: ChangeFeed):
    subscription = await feed.subscribe(b"feed/a", b"feed/z", await feed.highest_safe_point())
    assert subscription.end == b"feed/z"
    assert subscription.region > 0
    while not (messages := await subscription.receive()):
        pass
    assert messages == [FeedMessage([], error="unsupported")]
    subscription.close()


def test_a_store_without_the_service_says_unsupported(standin):
    with_store(standin, find_no_feed)


def test_no_message_follows_a_cancelled_receive(standin):
    async def work(store: GoStore):
        subscription = await store.subscribe(b"a", b"z", 1)
        waiting = asyncio.create_task(subscription.receive())
        await asyncio.sleep(0)
        waiting.cancel()
        await asyncio.wait([waiting])
        with pytest.raises(Aborted, match="closed"):
            await subscription.receive()

    with_store(standin, work)


def test_an_empty_range_is_refused(standin):
    async def work(store: GoStore):
        with pytest.raises(RefusedByServer):
            await store.subscribe(b"z", b"a", 1)

    with_store(standin, work)


def test_a_service_safe_point_holds_until_it_is_dropped(standin):
    async def work(store: GoStore):
        feed: ChangeFeed = store
        forever = 2**63 - 1
        assert await feed.hold_garbage("feed", 100, 60) <= 100
        assert await feed.hold_garbage("gc_worker", 200, forever) == 100
        assert await feed.hold_garbage("feed", 0, 0) == 200
        assert await feed.hold_garbage("feed", 100, 60) == 200
        assert await feed.highest_safe_point() == 0
        await store.collect_garbage(200)
        assert await feed.highest_safe_point() == 200

    with_store(standin, work)


def test_a_blind_writer_learns_its_start_ts(standin):
    async def work(store: GoStore):
        txn = await store.begin("optimistic")
        await txn.put(b"blind", b"1")
        start_ts = await txn.learn_start_ts()
        commit_ts = await txn.commit() or 0
        assert start_ts == txn.start_ts == await txn.learn_start_ts() < commit_ts
        assert await (await store.snapshot(commit_ts)).get(b"blind") == b"1"
        assert await store.resolve_expired(b"a", b"z") == []

        txn = await store.begin("optimistic")
        store.process().close()
        with pytest.raises(UnavailableBeforeCommit):
            await txn.learn_start_ts()

    with_store(standin, work)
