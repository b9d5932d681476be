"""``Probes`` on a real cluster. A Go process sends the requests; this module turns names into addresses and back."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from email.utils import parsedate_to_datetime
from typing import Any, BinaryIO, Final, NamedTuple

import httpx

from quorumquake.cluster.api.stalls import Answer, MetLock, Route, SafeTs
from quorumquake.cluster.tikv.access import PLAIN, Access
from quorumquake.cluster.tikv.clients.client_go.numbered_calls import NumberedCalls, numbered_calls
from quorumquake.cluster.tikv.clients.client_go.stalls import ProbeReply, RegionView, StoreView
from quorumquake.cluster.tikv.pd.api import PdApi, PdError, until_pd
from quorumquake.cluster.tikv.status.meter import reachable_status_address
from quorumquake.cluster.tikv.status.replica_state import read_replica_state
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.text import printable
from quorumquake.harness.records.stalls.probes import LockState, ReplicaRecords, ReplicaState

_CALL_S: Final = 3.0
_HTTP_CALLS_S: Final = 8.0  # for a method that asks PD's members in turn
_START_S: Final = 30.0
_PAUSE_S: Final = 3600  # outlasts the cluster; PD does not store it


class ProbedCluster(NamedTuple):
    """What the probes must know of a cluster.

    Attributes:
        pd_addresses: returns the addresses of PD's current members.
        name_at: returns the name of the node at ``HOST:PORT``, or else that address.
        is_ours: whether the probes may scan all records and give orders. A scan that meets a shared lock of another
            program would end the store.
        keys: ``routes`` has only the regions that overlap this range.
    """

    pd_addresses: Callable[[], Sequence[str]]
    access: Access = PLAIN
    name_at: Callable[[str], str] = str
    is_ours: bool = False
    keys: tuple[bytes, bytes] = (b"", b"")


@contextlib.asynccontextmanager
async def open_probes(cluster: ProbedCluster, log: BinaryIO | None = None) -> AsyncIterator[TikvProbes]:
    """Yield the probes of a cluster. Raise an EnvironmentFailure if PD does not answer at the start."""
    pd, access = cluster.pd_addresses(), cluster.access
    async with numbered_calls("the program of the probes", "--stalls", ProbeReply, pd, access, log) as process:
        probes = TikvProbes(cluster, process)
        try:
            await probes.start()
            yield probes
        finally:
            await probes.close()


class TikvProbes:
    """See ``cluster.api.stalls.Probes``. It learns of new stores from ``routes``."""

    def __init__(self, cluster: ProbedCluster, process: NumberedCalls[ProbeReply]) -> None:
        self._cluster = cluster
        self._process = process
        self._http: dict[str, httpx.AsyncClient] = {}  # by server, so that a frozen one cannot take all connections
        self._apis: dict[tuple[str, ...], PdApi] = {}
        self._stores: dict[str, StoreView] = {}
        self._store_names: dict[int, str] = {}
        self._member_names: dict[int, str] = {}

    async def start(self) -> None:
        """Read what later requests need, so that none of them waits for PD."""

        async def read() -> dict[str, Any]:
            api = self._api()
            self._note_stores(StoreView(store.id, store.address, store.status_address) for store in await api.stores())
            return {"cluster_id": await api.cluster_id(), "prefix": await api.key_prefix()}

        if not (setup := await until_pd(read, bool, _START_S)):
            raise EnvironmentFailure(f"the probes cannot start, because PD has not answered for {_START_S:g} s")
        self._process.send(**setup)
        await asyncio.gather(*map(self.member_state, self._members()))

    async def close(self) -> None:
        """Close the HTTP connections."""
        for client in self._http.values():
            await client.aclose()
        for api in self._apis.values():
            await api.close()

    # PD.

    async def members(self) -> list[str]:
        """Return the current members of PD, without a request."""
        return list(self._members())

    async def routes(self, member: str) -> list[Route] | str:
        """Return the regions; only PD's leader gives them. After a split, they can have a gap for a while."""
        start, end = self._cluster.keys
        reply = await self._ask_member("routes", member, _CALL_S, start=start, end=end or self._cluster.access.end_key)
        self._note_stores(reply.stores)
        return _error_of(reply) or [self._route_of(region) for region in reply.regions]

    async def ping(self, node: str, limit_s: float) -> bool:
        """Return whether a server answers on the connection that its other requests use."""
        if store := self._stores.get(node):
            reply = await self._process.ask("ping", limit_s, address=store.address, replica={"store": store.id})
        else:
            reply = await self._ask_member("member", node, limit_s)
        return reply.outcome == "served"

    async def timestamp(self, member: str, limit_s: float) -> Answer:
        """Ask one member of PD for a timestamp."""
        return _answer_of(await self._ask_member("timestamp", member, limit_s), self._member_names)

    async def wall_ms(self, member: str) -> int | None:
        """Read a member's clock from the date of a page of etcd, which PD does not forward to its leader."""
        with contextlib.suppress(httpx.HTTPError, KeyError, ValueError):
            page = await self._http_to(member).get(f"{self._cluster.access.url(self._members()[member])}/version")
            return int(parsedate_to_datetime(page.headers["date"]).timestamp()) * 1000
        return None

    async def member_state(self, member: str) -> ReplicaState | str:
        """Return the state of a member's etcd. A candidate appears as a follower, and ``last`` is ``committed``."""
        reply = await self._ask_member("member", member, _CALL_S)
        if (own := reply.member) is None:
            return _error_of(reply)
        role = "leader" if reply.leader == own.id else "follower"
        leader = self._member_names.get(reply.leader, f"member {reply.leader:x}") if reply.leader else ""
        return ReplicaState(role, own.term, leader, own.committed, own.committed, own.applied, epoch=(0, 0))

    async def cancel_orders(self) -> None:
        """Pause PD's schedulers and cancel all its operators, if the cluster is ours."""
        if self._cluster.is_ours:
            async with self._asking_pd() as api:  # a balancer would move the leader away from a broken replica
                await api.pause_scheduler("all", _PAUSE_S)
                await api.remove_scheduler("evict-slow-store-scheduler")  # or the store that we disturbed may not lead
            async with self._asking_pd() as api:
                await api.withdraw(*await api.moving_regions())

    async def transfer_leader(self, route: Route, store: str) -> bool:
        """Order a transfer if the cluster is ours, and return whether PD has accepted the order."""
        is_accepted = False
        if self._cluster.is_ours and store in self._stores:
            async with self._asking_pd() as api:
                await api.transfer_leader(route.id, self._stores[store].id)
                is_accepted = True
        return is_accepted

    async def safe_point(self) -> int | None:
        """Return the safe point by which the stores collect garbage; None if PD does not say."""
        async with self._asking_pd() as api:
            return await api.safe_point()
        return None

    # Stores.

    async def write(self, route: Route, store: str, key: bytes, ts: int, limit_s: float) -> Answer:
        """Commit a lock of an unused key, or delete a raw one. TiKV logs a warning if two writes share a ``ts``."""
        return _answer_of(await self._ask_replica("write", route, store, limit_s, key=key, ts=ts), self._store_names)

    async def read(self, route: Route, store: str, key: bytes, ts: int, limit_s: float) -> Answer:
        """Send a follower read."""
        return _answer_of(await self._ask_replica("read", route, store, limit_s, key=key, ts=ts), self._store_names)

    async def lock(self, route: Route, store: str, key: bytes, ts: int, limit_s: float) -> Answer:
        """Read a key, lock it and release it. If the release fails, the lock expires a second after ``ts``."""
        return _answer_of(await self._ask_replica("lock", route, store, limit_s, key=key, ts=ts), self._store_names)

    async def oldest_lock(self, route: Route, store: str, max_ts: int) -> Answer:
        """Find a region's oldest lock. ``max_ts`` must not be ahead of PD, because TiKV treats it like a read's."""
        reply = await self._ask_replica("oldest-lock", route, store, start=route.start, end=route.end, ts=max_ts)
        return _answer_of(reply, self._store_names)

    async def resolve(self, lock: MetLock) -> LockState:
        """Resolve an expired lock. It stays ``untried`` while our client has no connection or no timestamp."""
        reply = await self._process.ask("resolve", _CALL_S, lock=lock.details, members=self._cluster.pd_addresses())
        return reply.lock_state

    async def resolved_ts(self, route: Route, store: str) -> Answer:
        """Return the resolved timestamp of a replica. A follower answers with 0."""
        return _answer_of(await self._ask_replica("resolved-ts", route, store), self._store_names)

    async def safe_ts(self, route: Route, store: str) -> SafeTs | Answer:
        """Return the safe timestamp of a replica."""
        reply = await self._ask_replica("safe-ts", route, store)
        if reply.outcome != "served":
            return _answer_of(reply, self._store_names)
        return SafeTs(reply.ts, reply.silent_ms, reply.is_paused)

    async def replica(self, route: Route, store: str) -> ReplicaState | Answer:
        """Read the state of a replica from the status port, which ``ping`` does not test."""
        known = self._stores.get(store)
        if known is None or not known.status_address:
            return Answer("unsupported", "PD knows no status port of the store")
        url = self._cluster.access.url(reachable_status_address(known.address, known.status_address))
        return await read_replica_state(self._http_to(store), url, route.id, self._name_of)

    async def records(self, route: Route, store: str, above_ts: int, limit_s: float) -> ReplicaRecords | str:
        """Return the records of a replica, or why there are none."""
        if not self._cluster.is_ours:
            return "the harness scans records only on its own clusters"
        reply = await self._ask_replica("records", route, store, limit_s, ts=above_ts)
        return reply.records or _error_of(reply)

    # Names and addresses.

    def _members(self) -> dict[str, str]:
        return {self._cluster.name_at(address): address for address in self._cluster.pd_addresses()}

    def _api(self) -> PdApi:
        addresses = tuple(self._cluster.pd_addresses())
        if addresses not in self._apis:
            self._apis[addresses] = PdApi(addresses, _CALL_S, self._cluster.access)
        return self._apis[addresses]

    @contextlib.asynccontextmanager
    async def _asking_pd(self) -> AsyncIterator[PdApi]:
        """Yield PD's HTTP API. The block ends early if PD refuses or does not answer."""
        with contextlib.suppress(PdError, TimeoutError):
            async with asyncio.timeout(_HTTP_CALLS_S):
                yield self._api()

    def _http_to(self, server: str) -> httpx.AsyncClient:
        if server not in self._http:
            self._http[server] = self._cluster.access.http_client(_CALL_S)
        return self._http[server]

    def _note_stores(self, stores: Iterable[StoreView]) -> None:
        """Name the stores. One whose node has left keeps its name, until a newer store takes it."""
        for store in stores:
            name = self._cluster.name_at(store.address)
            if name == store.address:
                name = self._store_names.get(store.id, name)
            holder = self._stores.get(name, store)
            if holder.id <= store.id:
                self._store_names.pop(holder.id, None)
                self._stores[name], self._store_names[store.id] = store, name

    def _name_of(self, store: int) -> str:
        return self._store_names.get(store, f"store {store}") if store else ""

    def _route_of(self, region: RegionView) -> Route:
        peers = {self._name_of(store): peer for store, peer in region.peers.items()}
        voters = tuple(tuple(sorted(map(self._name_of, group))) for group in region.voters)
        leader = self._name_of(region.leader)
        witnesses = tuple(map(self._name_of, region.witnesses))
        return Route(region.id, region.start, region.end, region.epoch, leader, peers, voters, region.lags, witnesses)

    async def _ask_member(self, op: str, member: str, limit_s: float, **fields: Any) -> ProbeReply:
        if (address := self._members().get(member)) is None:
            return ProbeReply("unreachable", f"{member} is no member of PD")
        reply = await self._process.ask(op, limit_s, address=address, **fields)
        if reply.member:
            self._member_names[reply.member.id] = member
        return reply

    async def _ask_replica(
        self, op: str, route: Route, store: str, limit_s: float = _CALL_S, **fields: Any
    ) -> ProbeReply:
        if store not in route.peers:
            return ProbeReply("stale-route", f"PD knows no replica on {store}")
        if (known := self._stores.get(store)) is None:
            return ProbeReply("unreachable", f"PD knows no address of {store}")
        replica = {"store": known.id, "region": route.id, "peer": route.peers[store], "epoch": route.epoch}
        return await self._process.ask(op, limit_s, address=known.address, replica=replica, **fields)


def _error_of(reply: ProbeReply) -> str:
    return printable(reply.error, 300)


def _answer_of(reply: ProbeReply, names: dict[int, str]) -> Answer:
    return Answer(reply.outcome, _error_of(reply), names.get(reply.leader, ""), reply.ts, reply.lock)
