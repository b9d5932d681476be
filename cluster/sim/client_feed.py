"""The client's side of the change feed. ``feed`` has the server's side."""

import asyncio
from collections.abc import Sequence
from typing import Any, Final

from quorumquake.cluster.api.errors import UnavailableBeforeCommit
from quorumquake.cluster.api.feed import FeedLock, FeedMessage
from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.client_locks import try_to_resolve
from quorumquake.cluster.sim.client_rpc import ClusterConnection, RegionRoute
from quorumquake.cluster.sim.feed_messages import SILENCE_NS, FeedRequest, Poll, Polled, Subscribe, Unsubscribe

_REPORTED_LOCKS: Final = 8


class SimChangeFeed:
    """The part of a client that implements ``cluster.api.feed.ChangeFeed``."""

    def __init__(self, connection: ClusterConnection) -> None:
        self._connection = connection

    async def subscribe(self, start: bytes, end: bytes, checkpoint: int) -> SimSubscription:
        """Ask the region of ``start`` for the commits above ``checkpoint``. A refusal arrives as the first message."""
        connection = self._connection
        if checkpoint < connection.network.pruned_ts:
            raise UnavailableBeforeCommit(f"the simulation has pruned versions above the checkpoint {checkpoint}")
        connection.network.keep_versions(checkpoint)
        route = await connection.cache.locate(start, connection.budget())
        return SimSubscription(connection, route, start, route.region.end_within(end), checkpoint)

    async def resolve_expired(self, start: bytes, end: bytes) -> Sequence[FeedLock]:
        """Resolve the expired locks of a range; return the oldest that remain."""
        connection = self._connection
        budget = connection.budget()
        now = await connection.pd.timestamp(budget)
        left: list[FeedLock] = []
        while True:
            route = await connection.cache.locate(start, budget)
            answer = await connection.try_once(route, wire.ScanLocks(start, now), budget)
            if answer is None:
                continue
            for lock in answer.locks:
                if start <= lock.key and (end == wire.INFINITY or lock.key < end):
                    has_expired = wire.is_expired(lock.start_ts, lock.ttl_ms, now)
                    if not has_expired or await try_to_resolve(connection, lock, now, budget) > 0:
                        left.append(FeedLock(lock.key, lock.start_ts, lock.primary))
            start = route.region.end_within(end)
            if start == end:
                return sorted(left, key=lambda lock: lock.start_ts)[:_REPORTED_LOCKS]

    async def hold_garbage(self, service: str, ts: int, seconds: int) -> int:
        """Set a service safe point for so long, or drop it with 0 seconds. Return the lowest of all services."""
        return await self._connection.pd.hold_garbage(service, ts, seconds, self._connection.budget())

    async def highest_safe_point(self) -> int:
        """Ask PD for the safe point in force."""
        return await self._connection.pd.raise_safe_point(0, self._connection.budget())


class SimSubscription:
    """The messages of one region from one server. See ``cluster.api.feed.Subscription``."""

    def __init__(
        self, connection: ClusterConnection, route: RegionRoute, start: bytes, end: bytes, checkpoint: int
    ) -> None:
        self.end = end
        self.region = route.region.id
        self.store = route.leader
        self._connection = connection
        self._route = route
        self._id = next(connection.network.subscription_ids)
        self._resolved_ts = checkpoint
        self._received = 0
        self._heard_ns = connection.loop.now()
        self._first_answer: asyncio.Future[Any] | None = self._call(
            Subscribe(self._id, route.context, start, end, checkpoint)
        )

    async def receive(self) -> Sequence[FeedMessage]:
        """Wait for the next messages, or return none after at most 2 s."""
        self._connection.network.keep_versions(self._resolved_ts)
        first, self._first_answer = self._first_answer, None
        messages = self._messages_of(await (first or self._call(Poll(self._id, self._received))))
        self._received += len(messages)
        for message in messages:
            self._resolved_ts = max(self._resolved_ts, message.resolved_ts)
            if message.error and message.error != "epoch-not-match":
                self._connection.cache.suspect(self._route)
        return messages

    def close(self) -> None:
        """End the subscription, and forget its route."""
        self._connection.cache.drop(self._route)
        if not self._connection.closed:
            self._call(Unsubscribe(self._id))

    def _messages_of(self, answer: Any) -> Sequence[FeedMessage]:
        now = self._connection.loop.now()
        if isinstance(answer, Polled):
            self._heard_ns = now
            return answer.messages
        if answer.why == "timeout" and now - self._heard_ns < SILENCE_NS:
            return ()
        return (FeedMessage(error="disconnected"),)

    def _call(self, request: FeedRequest) -> asyncio.Future[Any]:
        return self._connection.call(self.store, request, self._connection.budget())
