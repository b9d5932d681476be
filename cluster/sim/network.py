"""The simulated network: directed links with latency and loss, and requests whose connection can break.

A link keeps the order of its messages, as a TCP connection does. It drops a message if it is cut when the message is
sent or when it would arrive. Each link draws from its own random stream.
"""

from collections import Counter
from collections.abc import Callable, Collection
from itertools import count
from typing import Any, Final

from msgspec import Struct

from quorumquake.cluster.api.zones import Zones
from quorumquake.cluster.sim.deadlocks import DeadlockDetector
from quorumquake.cluster.sim.node import SimNode
from quorumquake.harness.core.rng import Stream, Streams
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.harness.core.virtual_time import VirtualLoop

# 64 equally likely one-way latencies in nanoseconds: log-normal as in a data centre, median 0.25 ms, 99 % below 1 ms.
# A table of integers, because floating-point results could differ between machines.
LATENCY_NS: Final = (
     58_600,  75_900,  86_900,  95_700, 103_300, 110_100, 116_500,   122_500,
    128_200, 133_700, 139_000, 144_200, 149_400, 154_400, 159_400,   164_300,
    169_300, 174_200, 179_100, 184_000, 188_900, 193_900, 198_900,   203_900,
    209_100, 214_200, 219_500, 224_800, 230_200, 235_700, 241_300,   247_100,
    253_000, 259_000, 265_200, 271_500, 278_000, 284_800, 291_700,   299_000,
    306_400, 314_200, 322_300, 330_800, 339_700, 349_000, 358_900,   369_300,
    380_300, 392_100, 404_800, 418_400, 433_300, 449_500, 467_500,   487_500,
    510_300, 536_500, 567_500, 605_200, 653_300, 719_400, 823_800, 1_066_300,
)  # fmt: skip

_MILLION: Final = 1_000_000


class RpcError(Struct, frozen=True):
    """A request got no response.

    ``why`` is ``timeout``, ``refused`` (no process listens) or ``broken`` (the server died during the request).
    """

    why: str


_TIMEOUT: Final = RpcError("timeout")


class _Link:
    __slots__ = ("bits", "cuts", "delay", "distance", "free_at", "loss_ppm", "losses")

    def __init__(self, latencies: Stream, distance: int) -> None:
        self.distance = distance  # between the zones of its ends, in nanoseconds
        self.bits = latencies.bits
        self.losses: Stream | None = None  # separate from the latencies, so that a loss does not change their draws
        self.free_at = 0  # when the last message arrives; later ones must not overtake it
        self.cuts = 0  # how many partitions cut this link
        self.loss_ppm = 0
        self.delay = 0  # added to each latency, in nanoseconds


class SimNetwork:
    """All nodes and links of a cluster, with its time and its randomness.

    Messages are Python objects, which must not change after they were sent.

    Attributes:
        latency: the latencies of all links are this multiple of ``LATENCY_NS``.
        leading: how many members of each Raft group consider themselves leader.
        reached: how often the cluster has reached each of ``cluster.sim.states.STATES``.
        counts: the rows of ``harness.records.reach`` that the stores count.
        deadlocks: the detector that all clients ask.
        pruned_ts: snapshots below this timestamp may lack versions, see ``cluster.Pruner``.
        kept_ts: the next round of pruning stays below this timestamp; None: no subscriber has asked for that.
        subscription_ids: numbers the subscriptions to the change feed.
        zones: how far apart the zones are; None without zones.
        zone_of: the zone of each server and client. Other machines are near to all.
    """

    def __init__(self, loop: VirtualLoop, streams: Streams, latency: int = 1, zones: Zones | None = None) -> None:
        self.zones = zones
        self.zone_of: dict[str, str] = {}
        self.loop = loop
        self.latency = latency
        self.streams = streams
        self._links: dict[tuple[str, str], _Link] = {}
        self._nodes: dict[str, SimNode] = {}
        self._calls: dict[int, tuple[str, str, Callable[[Any], object]]] = {}  # open: src, dst, on_reply
        self._next_call = 0
        self.leading: Counter[str] = Counter()
        self.reached: Counter[str] = Counter()
        self.counts: Counter[str] = Counter()
        self.deadlocks = DeadlockDetector()
        self.pruned_ts = 0
        self.kept_ts: int | None = None
        self.subscription_ids = count()

    def keep_versions(self, ts: int) -> None:
        """Keep the next round of pruning below ``ts``, because a subscriber of the change feed may resume there."""
        self.kept_ts = ts if self.kept_ts is None else min(self.kept_ts, ts)

    def add(self, node: SimNode) -> None:
        """Connect a node."""
        self._nodes[node.name] = node

    def remove(self, clients: Collection[str]) -> None:
        """Forget clients that send nothing any more, and their links."""
        for name in clients:
            del self._nodes[name]
            self.zone_of.pop(name, None)
        self._links = {
            (src, dst): link for (src, dst), link in self._links.items() if src not in clients and dst not in clients
        }

    def node(self, name: str) -> SimNode:
        """Return the node with this name."""
        return self._nodes[name]

    def distance(self, src: str, dst: str) -> int:
        """Return the nanoseconds that a message needs from the zone of ``src`` to that of ``dst``."""
        if self.zones is None:
            return 0
        return self.zones.one_way_ms(self.zone_of.get(src, ""), self.zone_of.get(dst, "")) * MILLISECOND

    # Messages.

    def send(self, src: str, dst: str, fn: Callable[..., object], *args: Any) -> None:
        """Call ``fn(*args)`` on ``dst`` after the link's latency, unless the link is cut or ``dst`` is dead by then."""
        node = self._nodes.get(dst)
        if node is not None:  # a paused server may answer a client that was removed meanwhile
            self._transmit(src, dst, node.run, (fn, *args))

    def probe(self, src: str, dst: str, arrived: Callable[..., object], *args: Any) -> None:
        """Send a test message; call ``arrived(*args)`` if it reaches ``dst``, whether or not the process there runs."""
        self._transmit(src, dst, arrived, args)

    def _transmit(self, src: str, dst: str, deliver: Callable[..., object], args: tuple[Any, ...]) -> None:
        link = self._links.get((src, dst)) or self._link(src, dst)
        if link.cuts or (link.loss_ppm and link.losses is not None and link.losses.below(_MILLION) < link.loss_ppm):
            return
        loop = self.loop
        arrival = loop.instant + LATENCY_NS[link.bits(6)] * self.latency + link.delay + link.distance
        if arrival <= link.free_at:
            arrival = link.free_at + 1
        link.free_at = arrival
        loop.post(arrival, self._arrive, (link, deliver, args))

    def _arrive(self, link: _Link, deliver: Callable[..., object], args: tuple[Any, ...]) -> None:
        if not link.cuts:
            deliver(*args)

    # Requests.

    def call(self, src: str, dst: str, request: Any, on_reply: Callable[[Any], object], timeout_ns: int) -> None:
        """Send a request to ``dst``, and call ``on_reply`` on ``src`` once, with the response or an ``RpcError``.

        If ``src`` is dead or is killed first, ``on_reply`` is not called. A partition causes a timeout.
        """
        node = self._nodes[src]
        if not node.alive:  # the code of a killed client may still run
            return
        number = self._next_call = self._next_call + 1
        self._calls[number] = (src, dst, on_reply)
        node.after(timeout_ns, self._finish, number, _TIMEOUT)  # does nothing if the response comes first
        self._transmit(src, dst, self._request_arrives, (number, src, dst, request))

    def _request_arrives(self, number: int, src: str, dst: str, request: Any) -> None:
        node = self._nodes[dst]
        if not node.alive:
            self.send(dst, src, self._finish, number, RpcError("refused"))
            return
        incarnation = node.incarnation

        def reply(response: Any) -> None:
            if node.incarnation == incarnation:
                self.send(dst, src, self._finish, number, response)

        node.run(node.handle, request, reply)

    def _finish(self, number: int, response: Any) -> None:
        call = self._calls.pop(number, None)
        if call is not None:
            _, _, on_reply = call
            on_reply(response)

    def break_connections(self, dead: str) -> None:
        """Fail the requests that a killed node was serving, and forget those it had sent."""
        for number, (src, dst, _) in list(self._calls.items()):
            if src == dead:
                del self._calls[number]
            elif dst == dead:
                self.send(dead, src, self._finish, number, RpcError("broken"))

    # Faults.

    def cut(self, src: str, dst: str) -> None:
        """Drop all messages from ``src`` to ``dst``. Cuts are counted, so partitions may overlap."""
        self._link(src, dst).cuts += 1

    def mend(self, src: str, dst: str) -> None:
        """Remove one cut from this link."""
        link = self._link(src, dst)
        link.cuts = max(0, link.cuts - 1)

    def is_cut(self, src: str, dst: str) -> bool:
        """Return whether messages from ``src`` to ``dst`` are dropped."""
        return self._link(src, dst).cuts > 0

    def degrade(self, src: str, dst: str, loss_ppm: int, delay_ns: int) -> None:
        """Lose ``loss_ppm`` of a million messages on this link, and delay the others by ``delay_ns``."""
        link = self._link(src, dst)
        if loss_ppm and link.losses is None:
            link.losses = self.streams("loss", src, dst)
        link.loss_ppm = loss_ppm
        link.delay = delay_ns

    def degradation(self, src: str, dst: str) -> tuple[int, int]:
        """Return the loss (parts per million) and the extra delay (nanoseconds) of this link."""
        link = self._link(src, dst)
        return link.loss_ppm, link.delay

    def busy_until(self, src: str, dst: str) -> int:
        """Return when the last message that is under way on this link arrives."""
        return self._link(src, dst).free_at

    def _link(self, src: str, dst: str) -> _Link:
        link = self._links.get((src, dst))
        if link is None:
            link = self._links[src, dst] = _Link(self.streams("link", src, dst), self.distance(src, dst))
        return link
