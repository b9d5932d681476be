"""A client's connection to the simulated cluster: it routes requests to the leaders of regions, and retries them.

As in client-go, there is a cache of regions, a table of back-off delays for each cause of a retry, and a time budget
for each call. All requests are idempotent, so retrying is safe. A request without a response may have been executed or
not: ``Budget.unanswered`` keeps track of that.
"""

import asyncio
import contextlib
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import Any, Final, get_args

from msgspec import Struct

from quorumquake.cluster.api.errors import Aborted, LockTimeout, StoreError, UnavailableBeforeCommit, Undetermined
from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.feed_messages import FeedRequest
from quorumquake.cluster.sim.network import RpcError, SimNetwork
from quorumquake.cluster.sim.node import SimNode
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.system.aio import shield

RPC_TIMEOUT_NS: Final = 2 * SECOND
CALL_BUDGET_NS: Final = 8 * SECOND


class Cause(Struct, frozen=True):
    """A cause of retries.

    Attributes:
        delays_ns: how long to wait before each retry; the last delay repeats.
        error: raised when the budget ends while this is the cause.
    """

    name: str
    delays_ns: tuple[int, ...]
    error: type[Aborted] = UnavailableBeforeCommit


def _doubling(first_ms: int, cap_ms: int) -> tuple[int, ...]:
    delays = []
    while first_ms < cap_ms:
        delays.append(first_ms * MILLISECOND)
        first_ms *= 2
    return (*delays, cap_ms * MILLISECOND)


# The delays of client-go, but for those marked.
STALE_ROUTE: Final = Cause("stale route", _doubling(2, 500))  # the client has learnt a better one
NO_LEADER: Final = Cause("no leader", _doubling(2, 500))
BUSY: Final = Cause("server busy", _doubling(2, 500))
NO_ANSWER: Final = Cause("no response", _doubling(100, 2000))
PD_NO_ANSWER: Final = Cause("no response from PD", _doubling(50, 1000))  # shorter: each try asks another member
_LOCKED: Final = "locked by another transaction"
LOCK_ON_READ: Final = Cause(_LOCKED, _doubling(2, 3000), LockTimeout)
LOCK_ON_PREWRITE: Final = Cause(_LOCKED, _doubling(100, 3000), LockTimeout)
LOCK_ON_LOCK: Final = Cause(_LOCKED, _doubling(4, 500), LockTimeout)  # instead of a place in TiKV's queue of waiters


class Budget:
    """The time that one call of the client may take, with all its requests and retries.

    Attributes:
        unanswered: a request may have been executed, now or later, although no response confirmed it.
    """

    __slots__ = ("_deadline", "_loop", "_stream", "_tries", "unanswered")

    def __init__(self, loop: VirtualLoop, stream: Stream, limit_ns: int = CALL_BUDGET_NS) -> None:
        self._loop = loop
        self._stream = stream
        self._deadline = loop.now() + limit_ns
        self._tries: dict[str, int] = {}
        self.unanswered = False

    async def back_off(self, cause: Cause, at_most_ns: int = CALL_BUDGET_NS) -> None:
        """Wait before the next retry: half of the cause's delay, plus a random part of the other half.

        Raises:
            Aborted: the budget is used up. After a commit was sent, that is definite only if ``unanswered`` is False.
        """
        tries = self._tries.get(cause.name, 0)
        self._tries[cause.name] = tries + 1
        delay = cause.delays_ns[min(tries, len(cause.delays_ns) - 1)]
        delay = min(delay // 2 + self._stream.below(delay // 2 + 1), at_most_ns)
        when = self._loop.now() + delay
        if when >= self._deadline:
            raise cause.error(f"gave up after {sum(self._tries.values())} tries: {cause.name}")
        await self._loop.sleep_until(when)

    def rpc_timeout_ns(self) -> int:
        """Return how long to wait for the next response."""
        return max(MILLISECOND, min(RPC_TIMEOUT_NS, self._deadline - self._loop.now()))


class Rpc:
    """The client's machine in the network. Each request is a future; there is no task."""

    __slots__ = ("_name", "_network")

    def __init__(self, name: str, network: SimNetwork) -> None:
        self._name = name
        self._network = network
        node = SimNode(name, network.loop)
        node.start()
        network.add(node)

    def call(self, dst: str, request: Any, timeout_ns: int) -> asyncio.Future[Any]:
        """Send a request. The result of the future is the response or an ``RpcError``; it never raises."""
        future = self._network.loop.create_future()
        self._network.call(self._name, dst, request, partial(_settle, future), timeout_ns)
        return future


def _settle(future: asyncio.Future[Any], answer: Any) -> None:
    if not future.done():  # the caller may have been cancelled
        future.set_result(answer)


_ONE_TIMESTAMP: Final = wire.GetTimestamps(1)


class PdClient:
    """Sends requests to the leader of PD: follows hints, or else tries one member after another."""

    def __init__(self, rpc: Rpc, members: Sequence[str]) -> None:
        self._rpc = rpc
        self._members = tuple(members)
        self._at = 0  # index of the member that probably leads

    async def timestamp(self, budget: Budget) -> int:
        """Get a timestamp from the TSO. Raises UnavailableBeforeCommit."""
        return (await self._ask(_ONE_TIMESTAMP, budget)).last

    async def region(self, key: bytes, budget: Budget, *, before: bool = False) -> wire.RegionInfo:
        """Get the region of a key, or that of the keys just before it. Raises UnavailableBeforeCommit."""
        return await self._ask(wire.GetRegion(key, before), budget)

    async def raise_safe_point(self, ts: int, budget: Budget) -> int:
        """Raise the safe point; return the one in force. Raises Undetermined: PD may have it without an answer."""
        try:
            return (await self._ask(wire.RaiseSafePoint(ts), budget)).ts
        except StoreError as error:
            raise Undetermined(str(error)) from None

    async def hold_garbage(self, service: str, ts: int, seconds: int, budget: Budget) -> int:
        """Set or drop a service safe point; return the lowest of all. Raises UnavailableBeforeCommit."""
        return (await self._ask(wire.HoldGarbage(service, ts, seconds), budget)).ts

    async def _ask(self, request: wire.PdRequest, budget: Budget) -> Any:
        while True:
            asked = self._at
            answer = await self._rpc.call(self._members[asked], request, budget.rpc_timeout_ns())
            if not isinstance(answer, RpcError | wire.PdNotLeader):
                return answer
            hint = answer.leader if isinstance(answer, wire.PdNotLeader) else None
            if hint is None or hint == self._members[asked]:
                if asked == self._at:  # otherwise another request has already found a better member
                    self._at = (asked + 1) % len(self._members)
                await budget.back_off(PD_NO_ANSWER)
            else:
                self._at = self._members.index(hint)
                await budget.back_off(STALE_ROUTE)


class RegionRoute:
    """A region, the header for requests to it, and the server that probably leads it."""

    __slots__ = ("context", "leader", "region")

    def __init__(self, region: wire.Region, leader: str) -> None:
        self.region = region
        self.context = wire.RegionContext(region.id, region.epoch)
        self.leader = leader


class RegionCache:
    """What a client knows about regions, in the order of their keys. Servers answer a wrong route with an error."""

    def __init__(self, pd: PdClient) -> None:
        self._pd = pd
        self._starts: list[bytes] = []
        self._routes: list[RegionRoute] = []
        self._suspects: dict[int, str] = {}  # region id -> the server that failed last

    async def locate(self, key: bytes, budget: Budget) -> RegionRoute:
        """Return the route of a key, and ask PD if it is unknown. Raises UnavailableBeforeCommit."""
        return self._find(key) or await self._ask_pd(key, budget)

    async def locate_before(self, key: bytes, budget: Budget) -> RegionRoute:
        """Return the region and leader for the keys just before ``key``; ask PD if they are not cached."""
        index = bisect_left(self._starts, key) - 1
        if index >= 0 and self._routes[index].region.reaches(key):
            return self._routes[index]
        return await self._ask_pd(key, budget, before=True)

    async def _ask_pd(self, key: bytes, budget: Budget, *, before: bool = False) -> RegionRoute:
        while True:
            info = await self._pd.region(key, budget, before=before)
            if info.region is not None:
                return self.add(info.region, info.leader)
            await budget.back_off(NO_LEADER)

    async def group(self, keys: Sequence[bytes], budget: Budget) -> list[tuple[RegionRoute, list[bytes]]]:
        """Group keys by route, in the order in which the routes first appear. Raises UnavailableBeforeCommit."""
        shares: dict[int, tuple[RegionRoute, list[bytes]]] = {}
        for key in keys:
            route = self._find(key) or await self._ask_pd(key, budget)
            share = shares.get(route.region.id)
            if share is None:
                shares[route.region.id] = (route, [key])
            elif share[0] is route:
                share[1].append(key)
            else:  # the cache changed while PD was asked about another key
                return await self.group(keys, budget)
        return list(shares.values())

    def add(self, region: wire.Region, leader: str | None) -> RegionRoute:
        """Add a region, and remove all regions that overlap it.

        Also removes what the cache has of the same region: after a merge and a split, its keys may all be others.
        """
        for route in self._routes:
            if route.region.id == region.id:
                self.drop(route)
                break
        first = bisect_right(self._starts, region.start)
        if first and self._routes[first - 1].region.overlaps(region):
            first -= 1
        last = first
        while last < len(self._routes) and self._routes[last].region.overlaps(region):
            last += 1
        route = RegionRoute(region, self._choose_server(region, leader))
        self._starts[first:last] = [region.start]
        self._routes[first:last] = [route]
        return route

    def drop(self, route: RegionRoute) -> None:
        """Forget a route, so that the next request asks PD."""
        index = bisect_right(self._starts, route.region.start) - 1
        if index >= 0 and self._routes[index] is route:
            del self._starts[index], self._routes[index]

    def drop_all_at(self, server: str) -> None:
        """Forget the routes to a server that has failed, so that each of its regions does not cost another timeout."""
        for route in [route for route in self._routes if route.leader == server]:
            self.drop(route)

    def suspect(self, route: RegionRoute) -> None:
        """Forget a route whose server failed. If PD still names that server, the next route tries another replica."""
        self._suspects[route.region.id] = route.leader
        self.drop(route)

    def _choose_server(self, region: wire.Region, leader: str | None) -> str:
        failed = self._suspects.pop(region.id, None)
        if leader is not None and leader != failed:
            return leader
        peers = region.peers
        return peers[(peers.index(failed) + 1) % len(peers)] if failed in peers else peers[0]

    def _find(self, key: bytes) -> RegionRoute | None:
        index = bisect_right(self._starts, key) - 1
        if index < 0:
            return None
        route = self._routes[index]
        end = route.region.end
        return route if end == wire.INFINITY or key < end else None


_RETRY: Final = frozenset((RpcError, *get_args(wire.RegionError)))


class ClusterConnection:
    """One client's connection: its routes, its requests to TiKV servers, and its work in the background.

    Attributes:
        reached: see ``SimNetwork``.
        near: the machines in the zone of the client; empty without zones.
        silent_replicas: servers that did not serve a follower or stale read, each with the time until which the client
            asks others.
        deadline: when the calls of the current operation give up; None: each one has its own time limit.
    """

    def __init__(self, name: str, network: SimNetwork, pd_members: Sequence[str]) -> None:
        self.network = network
        self.loop = network.loop
        self.reached = network.reached
        self.deadlocks = network.deadlocks
        self.near = {node for node, zone in network.zone_of.items() if zone == network.zone_of.get(name)}
        self.stream = network.streams("client", name)
        self._rpc = Rpc(name, network)
        self.pd = PdClient(self._rpc, pd_members)
        self.cache = RegionCache(self.pd)
        self.silent_replicas: dict[str, int] = {}
        self.deadline: int | None = None
        self.closed = False
        self._background: dict[asyncio.Task[None], bool] = {}  # by start; whether ``close`` ends them

    def budget(self) -> Budget:
        """Return a new time limit and back-off state for one client call, with all its requests and retries."""
        task = asyncio.current_task(self.loop) if self.deadline is not None else None
        # As in client-go, the deadline does not bind the background, which releases the locks of a failed transaction.
        if self.deadline is None or task is None or self._background.get(task):
            return Budget(self.loop, self.stream)
        return Budget(self.loop, self.stream, min(CALL_BUDGET_NS, self.deadline - self.loop.now()))

    # Requests to TiKV servers. All of them raise UnavailableBeforeCommit when the budget is used up.

    def call(self, store: str, request: wire.StoreRequest | FeedRequest, budget: Budget) -> asyncio.Future[Any]:
        """Send a request once; the future's result is the answer of the server or an RpcError."""
        return self._rpc.call(store, request, budget.rpc_timeout_ns())

    async def send(self, key: bytes, command: wire.Command, budget: Budget) -> Any:
        """Send a command to the region of ``key`` until it answers; return the result or the key error."""
        while True:
            answer = await self.try_once(await self.cache.locate(key, budget), command, budget)
            if answer is not None:
                return answer

    async def try_once(self, route: RegionRoute, command: wire.Command, budget: Budget) -> Any:
        """Send a command once. After a region error, correct the cache, back off and return None."""
        answer = await self.call(route.leader, wire.StoreRequest(route.context, command), budget)
        if type(answer) not in _RETRY:
            return answer
        await budget.back_off(self._handle_region_error(route, answer, budget))
        return None

    async def send_by_region(
        self,
        keys: Sequence[bytes],
        make: Callable[[list[bytes]], wire.Command],
        budget: Budget,
        leaders: list[str] | None = None,
    ) -> list[tuple[list[bytes], Any]]:
        """Send ``make(keys of a region)`` to all regions at the same time, until each has answered.

        Returns:
            The keys of each region, with its result or key error. ``leaders`` receives the server of each answer.
        """
        answers: list[tuple[list[bytes], Any]] = []
        while keys:
            cause = None
            again: list[bytes] = []
            sent = []
            for route, share in await self.cache.group(keys, budget):
                request = wire.StoreRequest(route.context, make(share))
                sent.append((route, route.leader, share, self.call(route.leader, request, budget)))
            for route, leader, share, future in sent:
                answer = await future
                if type(answer) in _RETRY:
                    cause = self._handle_region_error(route, answer, budget)
                    again += share
                else:
                    answers.append((share, answer))
                    if leaders is not None:
                        leaders.append(leader)
            if cause is not None:
                await budget.back_off(cause)
            keys = again
        return answers

    def _handle_region_error(self, route: RegionRoute, error: Any, budget: Budget) -> Cause:
        """Correct the cache, and return the cause of the retry."""
        if isinstance(error, wire.ServerIsBusy):
            return BUSY
        if isinstance(error, wire.NotLeader) and error.leader is not None and error.leader != route.leader:
            route.leader = error.leader
            return STALE_ROUTE
        if isinstance(error, wire.EpochNotMatch):
            # Ignore older regions: a server that has not applied a split yet would undo what this client knows.
            newer = [region for region in error.current if region.epoch.version > route.region.epoch.version]
            for region in newer:
                self.cache.add(region, route.leader)
            self.cache.drop(route)
            return STALE_ROUTE if newer else NO_LEADER
        if isinstance(error, RpcError):
            # A refused connection proves that the request was not executed. A timeout or a broken one proves nothing.
            budget.unanswered |= error.why != "refused"
            if self.deadline is not None:  # as client-go always does; here it would change the history of other seeds
                self.cache.drop_all_at(route.leader)
        elif isinstance(error, wire.StaleCommand):
            # The leader proposed the command and then lost its leadership: it may still be executed.
            budget.unanswered = True
        self.cache.suspect(route)
        return NO_ANSWER if isinstance(error, RpcError) else NO_LEADER

    # Background work.

    def in_background(self, work: Callable[..., Coroutine[Any, Any, object]], *args: Any) -> None:
        """Run ``work(*args)`` until this client is closed. Ignore a StoreError: others resolve the locks it leaves."""
        if not self.closed:
            self._start(_best_effort(work, args), until_closed=True)

    async def to_the_end[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Return the result of ``work``. It goes on if the caller is cancelled, or the client closed."""
        return await shield(self._start(work, until_closed=False))

    def _start[T](self, work: Coroutine[Any, Any, T], *, until_closed: bool) -> asyncio.Task[T]:
        task = self.loop.create_task(work)
        self._background[task] = until_closed
        task.add_done_callback(self._ended)
        return task

    def close(self) -> None:
        """Mark the client as closed, and cancel its background tasks, except those started to outlive it."""
        self.closed = True
        for task in [task for task, until_closed in self._background.items() if until_closed]:
            task.cancel()

    def _ended(self, task: asyncio.Task[Any]) -> None:
        del self._background[task]
        error = None if task.cancelled() else task.exception()
        if error is not None and not isinstance(error, StoreError):
            self.loop.call_exception_handler({"message": "background work of a client failed", "exception": error})


async def _best_effort(work: Callable[..., Coroutine[Any, Any, object]], args: tuple[Any, ...]) -> None:
    with contextlib.suppress(StoreError):
        await work(*args)
