"""The lookout of a real cluster. It has its own connections to PD and to the status ports, with short timeouts."""

import asyncio
import contextlib
import ssl
from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final
from urllib.parse import urlsplit

import httpx

from quorumquake.cluster.api.drill import EVICTING_SCORE, PD_GROUP, SLOW_SCORE, SeenProcess, SeenRegion, SeenStores
from quorumquake.cluster.api.raft import USUAL_REPLICAS
from quorumquake.cluster.api.stalls import Answer
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.pd.api import PdError
from quorumquake.cluster.tikv.pd.recovery import RecoveryApi
from quorumquake.cluster.tikv.settings.timers import failover_timers, positive_number
from quorumquake.cluster.tikv.settings.values import Table, value_at
from quorumquake.cluster.tikv.status.configuration import read_configuration
from quorumquake.cluster.tikv.status.meter import reachable_status_address
from quorumquake.cluster.tikv.status.metrics_page import fetch_page, samples_in
from quorumquake.cluster.tikv.status.replica_state import read_replica_state
from quorumquake.harness.core.text import either, printable
from quorumquake.harness.records.stalls.bound import Timers
from quorumquake.harness.records.stalls.probes import ReplicaState

_CALL_S: Final = 1.0
_QUIET_S: Final = 10.0
_PAGE_S: Final = 5.0
_OF_PROCESS: Final = ("process_start_time_seconds", "process_cpu_seconds_total", "process_resident_memory_bytes")
_EVICTOR: Final = "evict-slow-store-scheduler"
_CLEAN_UP_S: Final = 1.0  # a removed scheduler saves its state once more, which must not replace that of the new one
_OF_EVICTOR: Final = ("recovery-duration", "batch", "enable-network-slow-store")
_OF_PD: Final = ("lease", "election-interval")
_OF_STORES: Final = (
    "raftstore.raft-base-tick-interval",
    "raftstore.raft-election-timeout-ticks",
    "raftstore.raft-max-election-timeout-ticks",
    "raftstore.raft-heartbeat-ticks",
    "raftstore.raft-store-max-leader-lease",
    "raftstore.hibernate-regions",
    "raftstore.pd-heartbeat-tick-interval",
    "raftstore.pd-store-heartbeat-tick-interval",
    "raftstore.inspect-interval",
    "server.graceful-shutdown-timeout",
)
# The last four errors mean that an answer has an unexpected format.
_QUERY_ERRORS: Final = (
    PdError, httpx.HTTPError, httpx.InvalidURL, ssl.SSLError, LookupError, TypeError, ValueError, AttributeError
)  # fmt: skip


class TikvLookout:
    """Implements ``cluster.api.drill.Lookout``, which describes the methods.

    Args:
        pd_addresses: ``HOST:PORT`` of the members of PD.
        access: the certificates and the keyspace.
        name_at: returns the name of the node at ``HOST:PORT``.
        keys: the keys to watch, sorted.
    """

    def __init__(
        self, pd_addresses: Sequence[str], access: Access, name_at: Callable[[str], str], keys: Sequence[bytes]
    ) -> None:
        self._members = {name_at(address): address for address in pd_addresses}
        self.members: Sequence[str] = list(self._members)
        self._api = RecoveryApi(list(self._members.values()), _CALL_S, access)
        self._http = access.http_client(_CALL_S)
        self._access = access
        self._name_at = name_at
        self._keys = keys
        self._encoded: list[bytes] = []
        self._names: dict[int, str] = {}  # the names of the stores by id
        self._status_urls: dict[str, str] = {}
        self._leading = ""  # the member that named itself as the leader, and had a majority
        self._quiet_until = 0.0  # until then, ask for evictions only if a store seems slow
        self._evictor: dict[str, Any] = {}  # the configuration of PD's scheduler for slow stores

    async def close(self) -> None:
        """Close the connections."""
        await self._api.close()
        await self._http.aclose()

    async def regions(self) -> list[SeenRegion] | None:
        """Ask PD only for the range of the keys, because it may have a million other regions."""
        if not self._names and await self.stores() is None:
            return None
        with contextlib.suppress(*_QUERY_ERRORS):
            await self._api.key_prefix()
            keys = self._encoded = self._encoded or [self._api.encode(key) for key in self._keys]
            found = []
            for region in await self._api.regions_between(keys[0], keys[-1] + b"\0"):
                end = bisect_left(keys, region.end) if region.end else len(keys)
                own = range(bisect_left(keys, region.start), end)
                leader = self._name_of(region.leader) if region.leader else ""
                voters, lagging = self._names_of(region.voters), self._names_of(region.lagging)
                found.append(SeenRegion(region.id, own, leader, voters, lagging))
            return [region for region in found if region.keys]
        return None

    async def count_regions(self) -> int | None:
        """Ask PD for the number of regions."""
        with contextlib.suppress(*_QUERY_ERRORS):
            return int((await self._api.ask("GET", "/regions/count"))["count"])
        return None

    async def pd_leader(self) -> str | None:
        """Ask each member for its own view, so that none waits for a dead leader.

        If the last leader still names itself, ask no other member: a leader resigns before another can be elected.
        """
        if self._leading and await self._leader_known_to(self._members[self._leading]) == self._leading:
            return self._leading
        views = await asyncio.gather(*map(self._leader_known_to, self._members.values()))
        is_agreed = {name: 2 * views.count(name) > len(views) for name in self._members}
        own_views = zip(self._members, views, strict=True)
        self._leading = next((name for name, view in own_views if view == name and is_agreed[name]), "")
        votes = Counter(view for view in views if view is not None)
        if 2 * votes.total() <= len(views):
            return None
        return next((name for name, count in votes.items() if 2 * count > len(views)), "")

    async def _leader_known_to(self, address: str) -> str | None:
        with contextlib.suppress(*_QUERY_ERRORS):
            url = self._access.url(address, "/pd/api/v1/leader")
            answer = await self._http.get(url, headers={"PD-Allow-follower-handle": "true"})
            urls = (answer.raise_for_status().json() or {}).get("client_urls")
            return self._name_at(urlsplit(urls[0]).netloc) if urls else ""
        return None

    async def stores(self) -> SeenStores | None:
        """Ask PD for the stores, and its scheduler for the evicted ones, but rarely while all are well."""
        with contextlib.suppress(*_QUERY_ERRORS):
            states: dict[str, str] = {}
            scores: dict[str, int] = {}
            leaders: dict[str, int] = {}
            busy: list[str] = []
            of_networks: list[int] = []  # slow scores
            for entry in (await self._api.ask("GET", "/stores"))["stores"]:
                store, status = entry["store"], entry.get("status", {})
                name = self._names[store["id"]] = self._name_at(store["address"])
                states[name] = store["state_name"]
                if score := status.get("slow_score"):
                    scores[name] = int(score)
                if (led := status.get("leader_count")) is not None:
                    leaders[name] = int(led)
                of_networks += (status.get("network_slow_score") or {}).values()
                if status.get("is_busy"):
                    busy.append(name)
                if address := store.get("status_address"):
                    self._status_urls[name] = self._access.url(reachable_status_address(store["address"], address))
            now = asyncio.get_running_loop().time()
            evicted = ()
            if now >= self._quiet_until or max([0, *scores.values(), *of_networks]) >= SLOW_SCORE:
                evicted = await self._evicted(scores)
                self._quiet_until = now + _QUIET_S if evicted == () else 0
            return SeenStores(states, scores, evicted, tuple(busy), leaders)
        return None

    async def _evicted(self, scores: Mapping[str, int]) -> tuple[str, ...] | None:
        """Ask the scheduler. Before v8.5.5 its page never lists a store, and only its saved state does."""
        has_scheduler = False
        with contextlib.suppress(*_QUERY_ERRORS):
            page = await self._api.ask("GET", f"/scheduler-config/{_EVICTOR}/list")
            self._evictor = {name: page[name] for name in _OF_EVICTOR if name in page}
            has_scheduler = True
            if page["evict-stores"] is not None:
                return self._evicted_in(page)
        with contextlib.suppress(*_QUERY_ERRORS):
            return self._evicted_in(await self._api.saved_scheduler(_EVICTOR))
        # Without the gateway of PD's etcd, only the score shows an eviction.
        return tuple(sorted(store for store in scores if scores[store] >= EVICTING_SCORE)) if has_scheduler else None

    def _evicted_in(self, state: Mapping[str, Any]) -> tuple[str, ...]:
        return self._names_of({*(state.get("evict-stores") or ()), *(state.get("evicted-network-slow-stores") or ())})

    async def sync_state(self) -> tuple[str, int] | None:
        """Ask PD for the status of its replication mode."""
        with contextlib.suppress(*_QUERY_ERRORS):
            found = (await self._api.ask("GET", "/replication_mode/status")).get("dr-auto-sync") or {}
            return printable(found.get("state") or "", 40), int(found.get("state_id", 0))
        return None

    async def replica(self, group: int, node: str) -> ReplicaState | str:
        """Ask a store's status port, or the etcd within a member of PD."""
        if group == PD_GROUP:
            return await self._member_state(node)
        if node not in self._status_urls:
            return "PD knows no status port of it"
        found = await read_replica_state(self._http, self._status_urls[node], group, self._name_of)
        return found.error if isinstance(found, Answer) else found

    async def _member_state(self, member: str) -> ReplicaState | str:
        try:
            answer = await self._http.post(self._access.url(self._members[member], "/v3/maintenance/status"), json={})
            page = answer.raise_for_status().json()
            role = "leader" if page.get("leader") == page["header"]["member_id"] else "follower"
            term, committed, applied = (int(page[name]) for name in ("raftTerm", "raftIndex", "raftAppliedIndex"))
        except _QUERY_ERRORS as error:
            return printable(f"its etcd reveals no status ({type(error).__name__})")
        return ReplicaState(role, term, "", committed, committed, applied, epoch=(0, 0))

    async def process(self, node: str) -> SeenProcess | None:
        """Fetch the page of metrics of a store or a member of PD."""
        with contextlib.suppress(*_QUERY_ERRORS):
            url = self._access.url(self._members[node]) if node in self._members else self._status_urls[node]
            page = await fetch_page(self._http, f"{url}/metrics", _PAGE_S, may_compress=False)
            found = {sample.name: sample.value for sample in samples_in(page or b"", "|".join(_OF_PROCESS))}
            started, cpu_s, memory = (found[name] for name in _OF_PROCESS)
            return SeenProcess(started, cpu_s, int(memory))
        return None

    async def timers(self) -> tuple[Timers, dict[str, str]]:
        """Read the configuration of PD and of each store. Where the stores differ, the text has all values."""
        await self.stores()
        stores = await asyncio.gather(*(read_configuration(self._http, url) for url in self._status_urls.values()))
        pd: Table = {}
        with contextlib.suppress(*_QUERY_ERRORS):
            pd = dict(await self._api.ask("GET", "/config"))
        values = {key: [value_at(settings, key) for settings in stores] for key in _OF_STORES}
        values |= {f"pd.{key}": [pd.get(key)] for key in _OF_PD}
        values[f"pd.{_EVICTOR}.recovery-duration"] = [self._evictor.get("recovery-duration")]
        texts = {
            key: sorted({printable(value, 40) for value in found if value is not None}) for key, found in values.items()
        }
        timers = failover_timers(stores or [{}], pd, positive_number(pd, "replication.max-replicas", USUAL_REPLICAS))
        return timers, {key: either(found) for key, found in texts.items() if found}

    async def readmit(self) -> None:
        """Replace PD's scheduler for slow stores by a new one with the same settings.

        The old one would wait until the store's score is 1 again, which takes five minutes, and then for its
        ``recovery-duration``: half an hour in 8.5, and ten minutes before.
        """
        settings = self._evictor
        try:
            with contextlib.suppress(PdError):
                await self._api.remove_scheduler(_EVICTOR)
            await asyncio.sleep(_CLEAN_UP_S)
        finally:  # also after Ctrl-C, because the cluster may outlive the run
            with contextlib.suppress(PdError):
                await self._api.add_scheduler(_EVICTOR)
                await self._api.ask("POST", f"/scheduler-config/{_EVICTOR}/config", settings)

    def _name_of(self, store: int) -> str:
        return self._names.get(store, f"store {store}")

    def _names_of(self, stores: Iterable[int]) -> tuple[str, ...]:
        return tuple(sorted(map(self._name_of, stores)))
