"""The change feed of a server, after TiKV's ``cdc``.

The leader of a region accepts a subscription, and from then on sends the rows of each batch that it applies. Between
them it sends an incremental scan of the data as it was at that moment, and then the row ``initialized``. After that it
also sends a resolved timestamp each second: see ``replica_reads``. A split, a merge or the loss of the leadership ends
the subscription with an error. As in TiKV, the server does not compare the checkpoint with the safe point.

A stream of gRPC has no gaps, but the simulated network loses messages. So the client polls, and the server keeps each
message until a poll acknowledges it. A server without subscriptions sets no timer and draws no random number.
"""

from functools import partial
from typing import Final

from quorumquake.cluster.api.feed import FeedMessage, FeedRow
from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.feed_messages import POLL_NS, SILENCE_NS, FeedRequest, Poll, Polled, Subscribe
from quorumquake.cluster.sim.feed_rows import changes_value, live_rows, scanned_rows
from quorumquake.cluster.sim.mvcc import Batch
from quorumquake.cluster.sim.node import Reply
from quorumquake.cluster.sim.peer import Peer
from quorumquake.cluster.sim.replica_reads import ADVANCE_INTERVAL_NS
from quorumquake.harness.core.time import MILLISECOND
lazy from quorumquake.cluster.sim.tikv import TikvServer

_GATHER_NS: Final = 20 * MILLISECOND  # the messages of this time share one answer
_SCAN_STEP_NS: Final = 50 * MILLISECOND  # longer than a commit takes, so that commits overtake scanned prewrites
_SCAN_STEP_ROWS: Final = 256


class Downstream:
    """The server's side of a subscription: its range, and the messages that the client has not acknowledged."""

    def __init__(self, server: TikvServer, request: Subscribe) -> None:
        self.request = request
        self.is_initialized = False
        self.has_ended = False
        self.polled_ns = server.loop.now()
        self._server = server
        self._acknowledged = 0
        self._messages: list[FeedMessage] = []
        self._waiting: Reply | None = None

    def covers(self, key: bytes) -> bool:
        """Return whether the key is in the range."""
        return self.request.start <= key and (self.request.end == wire.INFINITY or key < self.request.end)

    def send(self, message: FeedMessage) -> None:
        """Queue a message. None follows an error."""
        if self.has_ended:
            return
        self.has_ended = bool(message.error)
        if self._waiting is not None and not self._messages:
            self._server.after(_GATHER_NS, self._answer, self._waiting)
        self._messages.append(message)

    def send_scan(self, rows: list[FeedRow]) -> None:
        """Send the rows of the incremental scan step by step, and then ``initialized``."""
        if not rows:
            self.send(FeedMessage([FeedRow("initialized")]))
            self.is_initialized = True
        elif not self.has_ended:
            self.send(FeedMessage(rows[:_SCAN_STEP_ROWS]))
            self._server.after(_SCAN_STEP_NS, self.send_scan, rows[_SCAN_STEP_ROWS:])

    def poll(self, received: int, reply: Reply) -> None:
        """Answer with the messages after the first ``received`` ones, as soon as there are some."""
        if received < self._acknowledged:
            return  # the end of a pause has let a newer poll overtake this one
        del self._messages[: received - self._acknowledged]
        self._acknowledged = received
        self.polled_ns = self._server.loop.now()
        self._waiting = reply
        self._server.after(_GATHER_NS if self._messages else POLL_NS, self._answer, reply)

    def _answer(self, reply: Reply) -> None:
        if self._waiting is reply:
            self._waiting = None
            reply(Polled(tuple(self._messages)))


class RegionFeed:
    """The subscriptions of one version of a region under one leadership. Implements ``region_machine.Observer``."""

    def __init__(self, server: TikvServer, peer: Peer) -> None:
        self._server = server
        self._peer = peer
        self._downstreams: list[Downstream] = []
        peer.machine.observer = self
        server.after(ADVANCE_INTERVAL_NS, self._tick)

    def add(self, downstream: Downstream) -> None:
        """Start the live rows and take the snapshot for the scan, in one step so that no batch falls between them."""
        self._downstreams.append(downstream)
        request = downstream.request
        rows = list(scanned_rows(self._peer.machine.data, request.start, request.end, request.checkpoint))
        self._server.after(_SCAN_STEP_NS, downstream.send_scan, rows)

    def before_write(self, batch: Batch) -> None:
        """Send the rows of a batch to the subscriptions of their keys."""
        rows = list(live_rows(self._peer.machine.data, batch))
        for downstream in self._downstreams:
            if covered := [row for row in rows if downstream.covers(row.key)]:
                downstream.send(FeedMessage(covered))

    def end(self, error: str) -> None:
        """End all subscriptions with this error."""
        for downstream in self._downstreams:
            downstream.send(FeedMessage(error=error))
        self._peer.machine.observer = None

    def _tick(self) -> None:
        self._downstreams = [downstream for downstream in self._downstreams if not downstream.has_ended]
        if self._downstreams:
            self._server.get_timestamp(self._confirm)
            self._server.after(ADVANCE_INTERVAL_NS, self._tick)
        elif self._peer.machine.observer is self:
            self._peer.machine.observer = None

    def _confirm(self, ts: int) -> None:
        """Verify that no other server led the region when PD gave out ``ts``."""
        self._peer.raft.read(partial(self._advance, ts))

    def _advance(self, ts: int, leads: bool) -> None:
        if not leads:
            return
        concurrency = self._server.concurrency
        concurrency.raise_max_ts(ts)
        for downstream in self._downstreams:
            if downstream.is_initialized:
                resolved = min([ts, *concurrency.start_timestamps(), *self._lock_timestamps(downstream)])
                downstream.send(FeedMessage(resolved_ts=resolved))

    def _lock_timestamps(self, downstream: Downstream) -> list[int]:
        locks = self._peer.machine.data.lock
        return [lock.start_ts for key, lock in locks.items() if changes_value(lock) and downstream.covers(key)]


class Feeds:
    """All subscriptions of a server. A restart loses them."""

    def __init__(self, server: TikvServer) -> None:
        self._server = server
        self._downstreams: dict[int, Downstream] = {}

    def handle(self, request: FeedRequest, reply: Reply) -> None:
        """Serve a request of a subscriber."""
        if isinstance(request, Subscribe):
            self._subscribe(request, reply)
        elif not isinstance(request, Poll):
            self._remove(request.id)
            reply(wire.Done())
        elif request.id in self._downstreams:
            self._downstreams[request.id].poll(request.received, reply)
        else:
            reply(Polled((FeedMessage(error="disconnected"),)))

    def _subscribe(self, request: Subscribe, reply: Reply) -> None:
        downstream = self._downstreams[request.id] = Downstream(self._server, request)
        downstream.poll(0, reply)
        self._remove_when_silent(downstream)
        peer = self._server.peer(request.context.region_id)
        if peer is None or peer.region is None:
            downstream.send(FeedMessage(error="region-not-found"))
        else:
            peer.raft.read(partial(self._accept, peer, downstream))

    def _accept(self, peer: Peer, downstream: Downstream, leads: bool) -> None:
        assert peer.region is not None
        if not leads:
            downstream.send(FeedMessage(error="not-leader"))
        elif peer.region.epoch != downstream.request.context.epoch or peer.machine.merging is not None:
            downstream.send(FeedMessage(error="epoch-not-match"))
        else:
            observer = peer.machine.observer
            feed = observer if isinstance(observer, RegionFeed) else RegionFeed(self._server, peer)
            feed.add(downstream)

    def _remove_when_silent(self, downstream: Downstream) -> None:
        if self._server.loop.now() - downstream.polled_ns < SILENCE_NS:
            self._server.after(SILENCE_NS, self._remove_when_silent, downstream)
        else:
            self._remove(downstream.request.id)

    def _remove(self, subscription: int) -> None:
        if downstream := self._downstreams.pop(subscription, None):
            downstream.has_ended = True
