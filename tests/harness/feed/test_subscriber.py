"""The subscriber as a guest: its service safe point, and how it ends."""

import asyncio
import contextlib

import pytest

from quorumquake.cluster.api.feed import FeedLock, FeedMessage, FeedRow
from quorumquake.cluster.api.layer import Layer
from quorumquake.harness.commit_record.record import CommitRecord
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.feed.connection import PAGE, FeedConnection
from quorumquake.harness.feed.service_safe_point import ServiceSafePoint
from quorumquake.harness.feed.subscriber import GUEST_PATIENCE_S, Subscriber
from quorumquake.harness.records.commits import END, Read, SafePoint, Stuck, Tick
from quorumquake.harness.records.feed import Opened, Received
from tests.harness.feed.bed import PREFIX, on_cluster, write


class Guest(Layer):
    """A subscriber's client that notes its service safe points, and passes each message through ``change``."""

    def __init__(self, cluster, change):
        super().__init__(cluster.store("subscriber"))
        self.change = change
        self.holds = []
        self.warnings = []
        self.entries = []
        record = CommitRecord(PREFIX, self.entries.append)
        connection = FeedConnection(self, record, others_may_collect=True)
        self.subscriber = Subscriber(
            connection, Streams(1)("feed"), ServiceSafePoint(self, "ours", self.warnings.append)
        )

    def all(self, kind):
        return [entry for entry in self.entries if isinstance(entry, kind)]

    async def hold_garbage(self, service, ts, seconds):
        self.holds.append((ts, seconds))
        return await self.inner.hold_garbage(service, ts, seconds)

    async def subscribe(self, *where):
        subscription = Layer(await self.inner.subscribe(*where))

        async def receive():
            return list(map(self.change, await subscription.inner.receive()))

        subscription.receive = receive
        return subscription


@contextlib.asynccontextmanager
async def following(cluster, change=lambda message: message):
    guest = Guest(cluster, change)
    await guest.subscriber.begin()
    guest.task = asyncio.create_task(guest.subscriber.follow(cluster.clock))
    yield guest
    guest.task.cancel()
    await guest.subscriber.close()


@on_cluster
async def test_the_service_safe_point_advances_and_goes_after_the_last_snapshot(cluster):
    async with following(cluster) as guest:
        await asyncio.sleep(25)
        commit_ts = await write(cluster.store("client"), *(b"p/%03d" % key for key in range(PAGE + 1)))
        assert not guest.subscriber.finish()
        await guest.task
    first, second = guest.all(Read)[-2:]
    assert (first.start, first.end, second.end) == ("", second.start, END)
    assert first.ts == second.ts > commit_ts
    assert not guest.all(Stuck)
    assert [seconds for _, seconds in guest.holds] == [300, 300, 300, 0]
    assert guest.holds[0] < guest.holds[1] < guest.holds[2]


@on_cluster
async def test_an_interruption_drops_the_service_safe_point(cluster):
    async with following(cluster) as guest:
        await asyncio.sleep(2)
    assert guest.holds[-1][1] == 0
    assert isinstance(guest.entries[-1], Stuck)


@pytest.mark.long
@on_cluster
async def test_a_stuck_feed_names_its_lock_and_frees_the_garbage_during_the_run(cluster):
    async with following(cluster, lambda message: message._replace(resolved_ts=min(message.resolved_ts, 1))) as guest:
        guest.resolve_expired = lambda *_: asyncio.sleep(0, [FeedLock(b"p/locked", 77, b"p/primary")])
        await asyncio.sleep(GUEST_PATIENCE_S + 5)
        assert guest.holds[-1][1] == 0
        assert guest.subscriber.recording() is None
    (stuck,) = guest.all(Stuck)
    assert all(word in stuck.sentence for word in ("region", "p/locked", "77"))


@on_cluster
async def test_a_resolved_timestamp_does_not_count_before_initialized(cluster):
    async with following(cluster, lambda message: message._replace(rows=())) as guest:
        await asyncio.sleep(10)
        recording = guest.subscriber.recording()
    assert recording.garbage_limit < recording.began_ts < guest.all(Received)[-1].resolved_ts


@on_cluster
async def test_no_subscription_begins_below_an_earlier_limit_of_garbage_collection(cluster):
    async with following(cluster) as guest:
        for _ in range(400):
            limit = guest.subscriber.recording().garbage_limit
            seen = len(guest.all(Opened))
            await asyncio.sleep(0.1)
            assert all(opened.checkpoint > limit for opened in guest.all(Opened)[seen:])
    assert any(opened.is_late for opened in guest.all(Opened))


@on_cluster
async def test_the_record_has_the_safe_point_of_others_but_not_their_data(cluster):
    await cluster.store("other").collect_garbage(5)
    foreign = FeedRow("committed", b"a secret", 1, 2, value=b"1")
    async with following(cluster, lambda message: message._replace(rows=[*message.rows, foreign])) as guest:
        await asyncio.sleep(2)
    assert guest.entries[0] == SafePoint(5)
    assert {row.kind for message in guest.all(Received) for row in message.rows} == {"initialized"}


@on_cluster
async def test_it_ticks_while_pd_is_away_and_warns_of_the_safe_point_that_stays(cluster):
    async with following(cluster) as guest:
        for node in cluster.nodes:
            await cluster.faults.kill(node.name)
        await asyncio.sleep(20.5)
    assert len(guest.all(Tick)) >= 20
    assert "ours" in guest.warnings[0]


@on_cluster
async def test_a_server_without_a_feed_ends_it_at_once(cluster):
    async with following(cluster, lambda _: FeedMessage(error="unsupported")) as guest:
        await asyncio.sleep(1)
        assert guest.subscriber.finish()
    assert "no change feed" in guest.all(Stuck)[0].sentence


@on_cluster
async def test_some_subscriptions_get_false_starts_of_each_kind_and_length(cluster):
    store = Layer(cluster.store("subscriber"))
    store.subscribe = lambda *arguments: asyncio.sleep(0, arguments[3:])
    connection = FeedConnection(store, CommitRecord(PREFIX, print), others_may_collect=False, false_starts=Streams(1)())
    firsts = [first for _ in range(300) for first in await connection.subscribe(b"a", b"b", 1)]
    assert 50 < len(firsts) < 150
    assert {first.ending for first in firsts} == {"region", "request", "stream"}
    assert {len(str(first.after_us)) for first in firsts} == {1, 2, 3, 4, 5}
