"""PD's HTTP API (v1): who leads, where regions are, and orders to move, split and merge them.

Methods take keys as clients know them. PD stores keys as TiKV sorts them, after the prefix of their keyspace
(``PdApi.encode``), and the bounds of a ``PdRegion`` are in that form. Raw keys outside a keyspace stay as they are.
"""

import contextlib
import json
import re
import ssl
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, Literal, Self
from urllib.parse import quote

import httpx
import msgspec

from quorumquake.cluster.tikv.access import PLAIN, Access
from quorumquake.cluster.tikv.pd.locations import Location, distance, location_of
from quorumquake.cluster.tikv.settings.disk_size import is_low_space
from quorumquake.cluster.tikv.table_rows import key_of_row, stored
from quorumquake.harness.core.sizes import parse_size
from quorumquake.harness.core.stored_keys import decode_key, encode_key
from quorumquake.harness.system.aio import until

_OWN_SAFE_POINT: Final = ("keyspace_level", "keyspace_level_gc", "v2")  # in a keyspace's config, by version of PD
_REFUSED_ORDER: Final = re.compile("failed to add operator|has abnormal peer|operator not found")
_MOST_REGIONS: Final = 10_000
_EVICT: Final = "evict-leader-scheduler"


class PdError(Exception):
    """No PD member gave a good answer. The text contains the answer of each, and ``statuses`` their HTTP codes."""

    def __init__(self, text: str = "", statuses: Collection[int] = ()) -> None:
        super().__init__(text)
        self.statuses = statuses


class PdRegion(msgspec.Struct, frozen=True):
    """A region as PD knows it.

    Attributes:
        start, end: encoded keys; ``end`` is empty in the last region.
        stores: ids of the stores with a replica.
        leader: id of the store that leads, 0 if PD knows none.
        healthy: it has a leader, and no replica is down or behind.
        voters: ids of the stores whose replica votes; a new replica is a learner until it has all data.
        epoch: grows with every split, merge and change of replicas, for each key.
        lagging: ids of the stores whose replicas are down or behind.
    """

    id: int
    start: bytes
    end: bytes
    stores: tuple[int, ...]
    leader: int
    healthy: bool
    voters: tuple[int, ...] = ()
    epoch: tuple[int, int] = (0, 0)
    lagging: tuple[int, ...] = ()

    @property
    def leader_candidates(self) -> list[int]:
        """The ids of the stores that could take the leadership over at once."""
        return [store for store in self.voters if store != self.leader and store not in self.lagging]

    def contains(self, encoded: bytes) -> bool:
        """Return whether the encoded key is in the region."""
        return self.start <= encoded and (not self.end or encoded < self.end)

    def on(self, stores: Iterable[StoreInfo]) -> list[StoreInfo]:
        """Return the stores that have a replica of this region, sorted by id, but with the leader last."""
        holders = (store for store in stores if store.id in self.stores)
        return sorted(holders, key=lambda store: (store.id == self.leader, store.id))


class StoreInfo(msgspec.Struct, frozen=True):
    """A store as PD knows it.

    Attributes:
        state: ``Up``, ``Disconnected``, ``Down``, ``Offline`` or ``Tombstone``.
        zone: its label ``zone``, for placement rules; empty if it has none.
        status_address: where it serves its metrics; empty if it does not say.
        is_busy: it is catching up, as after a start. PD then gives it neither leaders nor replicas.
        location: its values for ``PdApi.location_keys``.
    """

    id: int
    address: str
    version: str
    state: str
    regions: int
    zone: str = ""
    status_address: str = ""
    is_busy: bool = False
    location: Location = ()

    def can_take(self, source: StoreInfo, replicas: Sequence[StoreInfo]) -> bool:
        """Return whether a region with these ``replicas`` keeps its placement if the one on ``source`` moves here."""
        if not self.location:
            return self.zone == source.zone
        return self.gain(source, replicas) >= 0

    def gain(self, source: StoreInfo, replicas: Sequence[StoreInfo]) -> int:
        """Return how much farther apart the ``replicas`` of a region are if the one on ``source`` moves here."""
        others = [replica.location for replica in replicas if replica.id != source.id]
        return distance(self.location, others) - distance(source.location, others)


class MemberInfo(msgspec.Struct, frozen=True):
    """A member of PD: its name, the version of its program, and whether it answers the others."""

    name: str
    version: str
    healthy: bool


class Preloaded(msgspec.Struct, frozen=True):
    """How many leaders and replicas of preloaded regions each store has, by its id."""

    leaders: dict[int, int] = {}
    replicas: dict[int, int] = {}


async def until_pd[T](ask: Callable[[], Awaitable[T]], holds: Callable[[T], bool], limit_s: float) -> T | None:
    """Ask PD repeatedly until ``holds`` accepts its answer; return the last answer.

    If the limit passes first, that is an answer which ``holds`` rejected, or None if the last question failed. No
    question begins after the limit, because many of them also give PD an order.
    """

    async def answer() -> T | None:
        try:
            return await ask()
        except PdError:
            return None

    return await until(answer, lambda last: last is not None and holds(last), limit_s, last_try=False)


class PdApi:
    """A client of PD's HTTP API. It asks one member after another; followers forward requests to the leader.

    Args:
        addresses: the members, each ``HOST:PORT``.
        timeout_s: for each request to a member.
        access: the certificates, and the keyspace of all keys.

    Attributes:
        location_keys: PD's ``location-labels``, if the harness has given the stores their values.

    All methods raise ``PdError``, unless they say otherwise.
    """

    def __init__(self, addresses: Sequence[str], timeout_s: float = 3.0, access: Access = PLAIN) -> None:
        self.access = access
        self.location_keys: Sequence[str] = ()
        self._addresses = list(addresses)
        self._client = access.http_client(timeout_s)
        self._key_prefix = None if access.keyspace else b""

    def use_keys_of(self, access: Access) -> None:
        """Encode keys from now on as clients do that have the ``keyspace``, ``raw`` mode and preload of ``access``."""
        self.access = replace(self.access, keyspace=access.keyspace, raw=access.raw, has_preload=access.has_preload)
        self._key_prefix = None if access.keyspace else b""

    def ask_only(self, addresses: Sequence[str]) -> None:
        """Stop asking the other members, because they are gone for good."""
        self._addresses = list(addresses)

    async def close(self) -> None:
        """Close all connections."""
        await self._client.aclose()

    async def __aenter__(self) -> Self:
        """Return this client, which the end of the block closes."""
        return self

    async def __aexit__(self, *_: object) -> None:
        """Close all connections."""
        await self.close()

    def encode(self, key: bytes) -> bytes:
        """Encode a client's key like the bounds of regions. In a keyspace, call ``regions`` or ``key_prefix`` first."""
        if self._key_prefix is None:
            raise PdError(f"the id of the keyspace {self.access.keyspace} is not known yet")
        return key if self.access.raw and not self._key_prefix else encode_key(self._key_prefix + stored(key))

    def decode(self, bound: bytes) -> bytes:
        """Return the client's key at a bound of a region, which ``regions`` has returned."""
        prefix = self._key_prefix or b""
        return bound if self.access.raw and not prefix else key_of_row(decode_key(bound).removeprefix(prefix))

    # Queries.

    async def keyspace(self) -> dict[str, Any]:
        """Return ``id`` and ``state`` of the keyspace."""
        return await self.ask("GET", f"/keyspaces/{quote(self.access.keyspace, safe='')}", version=2)

    async def key_prefix(self) -> bytes:
        """Return what client-go puts before keys: in a keyspace ``x`` or, if raw, ``r``, and its id; else nothing."""
        if self._key_prefix is None:
            mode = b"r" if self.access.raw else b"x"
            self._key_prefix = mode + int((await self.keyspace()).get("id", 0)).to_bytes(3)
        return self._key_prefix

    async def safe_point(self) -> int | None:
        """Return the safe point below which stores may remove versions; None if PD does not reveal it. Never raises.

        TiKV goes by the GC safe point of the cluster, also in a keyspace; the transaction safe point only makes clients
        refuse reads. If the keyspace has its own, which only recent PDs report, the higher one counts.
        """
        try:
            found = [(await self.ask("GET", "/gc/safepoint"))["gc_safe_point"]]
            keyspace = await self.keyspace() if self.access.keyspace else {}
            config = keyspace.get("config") or {}
            if config.get("gc_management_type", config.get("safe_point_version")) in _OWN_SAFE_POINT:
                own = await self.ask("GET", f"/gc/safepoint/{keyspace.get('id', 0)}", version=2)
                found.append(own["safe_point"])
            return max(map(int, found))
        except PdError, LookupError, TypeError, ValueError, AttributeError:
            return None

    async def leader(self) -> str | None:
        """Return the name of the leading member, or None if there is none or PD does not answer.

        Only the leader itself answers this, and not before it hands out timestamps: the others forward the request.
        """
        try:
            return (await self.ask("GET", "/leader") or {}).get("name") or None
        except PdError:
            return None

    async def is_up(self, address: str) -> bool:
        """Return whether this member has completed its start, with or without a leader. Never raises."""
        try:
            return (await self._get_from(address, "/pd/api/v1/ping", {"PD-Allow-follower-handle": "true"})).is_success
        except PdError:
            return False

    async def has_loaded_regions(self, address: str) -> bool:
        """Return whether this member could lead at once. One before version 8.5.2 does not say, and counts as ready."""
        return not (await self._get_from(address, "/pd/api/v2/ready")).is_server_error

    async def stores(self) -> list[StoreInfo]:
        """Return all stores that are not tombstones."""
        return [_store(entry, self.location_keys) for entry in await self._list("stores")]

    async def last_store_start(self) -> int:
        """Return when the newest store started, in whole seconds since 1970 by its clock; 0 if no store says."""
        return max([0, *(entry["store"].get("start_timestamp", 0) for entry in await self._list("stores"))])

    async def store(self, store_id: int) -> StoreInfo:
        """Return one store, even if it is a tombstone."""
        return _store(await self.ask("GET", f"/store/{store_id}"), self.location_keys)

    async def regions(self) -> list[PdRegion]:
        """Return all regions in the order of their keys, but no preloaded ones, of which there may be thousands."""
        await self.key_prefix()
        if self.access.has_preload:
            return await self.regions_between(b"", self.encode(self.access.end_key))
        return _in_order(await self._list("regions"))

    async def regions_between(self, start: bytes, end: bytes) -> list[PdRegion]:
        """Return the regions of the encoded keys ``start <= key < end``, in order. PD may have a million others."""
        from_start = f"key={quote(start, safe='')}&" if start else ""
        query = f"{from_start}end_key={quote(end, safe='')}&limit={_MOST_REGIONS}"
        return _in_order((await self.ask("GET", f"/regions/key?{query}")).get("regions") or ())

    async def preloaded(self) -> Preloaded:
        """Count the leaders and replicas of the preloaded regions, which ``regions`` leaves out."""
        if not self.access.has_preload:
            return Preloaded()
        await self.key_prefix()
        found = await self.ask("GET", f"/stats/region?start_key={quote(self.encode(self.access.end_key), safe='')}")
        tables = (found.get(name) or {} for name in ("store_leader_count", "store_peer_count"))
        return Preloaded(*({int(store): number for store, number in sorted(table.items())} for table in tables))

    async def regions_and_neighbours(self) -> list[PdRegion]:
        """Return all regions. A subclass that limits ``regions`` to a key range includes the adjacent ones here."""
        return await self.regions()

    async def region_of(self, key: bytes) -> PdRegion | None:
        """Return the region of a key."""
        return self.region_among(await self.regions(), key)

    def region_among(self, regions: Sequence[PdRegion], key: bytes) -> PdRegion | None:
        """Return the region among these that contains a key."""
        return next((region for region in regions if region.contains(self.encode(key))), None)

    async def replicas(self) -> int:
        """Return the configured number of replicas of a region."""
        return int((await self.ask("GET", "/config/replicate"))["max-replicas"])

    async def full_disks(self) -> list[tuple[int, int]]:
        """Return the free bytes and the size of the disk of each store that is too full to get a replica."""
        ratio = (await self.ask("GET", "/config/schedule")).get("low-space-ratio", 1)
        found = [entry.get("status", {}) for entry in await self._list("stores")]
        disks = [
            (parse_size(status.get("available")) or 0, parse_size(status.get("capacity")) or 0) for status in found
        ]
        return [disk for disk in disks if is_low_space(*disk, ratio)]

    async def highest_slow_score(self) -> int:
        """Return the highest slow score of any store: 1 for a healthy one, and 100 if PD should evict it."""
        return max([1, *(entry.get("status", {}).get("slow_score") or 1 for entry in await self._list("stores"))])

    async def members(self) -> list[MemberInfo]:
        """Return all members of PD."""
        members = await self._list("members")
        healthy = {member["name"] for member in await self.ask("GET", "/health") or () if member.get("health")}
        return [
            MemberInfo(member["name"], member.get("binary_version", ""), member["name"] in healthy)
            for member in members
        ]

    async def member_names(self) -> list[str]:
        """Return the names of PD's members. Unlike ``members``, this does not wait for one that is down."""
        return [member.get("name", "") for member in await self._list("members")]

    async def priorities(self) -> dict[str, int]:
        """Return the priority with which each member of PD leads."""
        return {member.get("name", ""): member.get("leader_priority", 0) for member in await self._list("members")}

    async def schedule_setting(self, name: str) -> Any:
        """Return a setting in PD's table ``schedule``."""
        return (await self.ask("GET", "/config/schedule"))[name]

    async def version(self) -> str:
        """Return PD's version."""
        return str((await self.ask("GET", "/version")).get("version", ""))

    async def cluster_id(self) -> int:
        """Return the id of the cluster."""
        return int((await self.ask("GET", "/cluster"))["id"])

    async def facts(self) -> dict[str, Any]:
        """Return ``pd_version``, ``cluster_id``, ``stores`` and ``git_hashes`` for the report. Never raises.

        Leaves out what PD does not answer, or answers in another format.
        """
        facts: dict[str, Any] = {}
        with contextlib.suppress(PdError, LookupError, TypeError, ValueError, AttributeError):
            facts["pd_version"] = await self.version()
            facts["cluster_id"] = await self.cluster_id()
            facts["stores"] = [msgspec.structs.asdict(store) for store in await self.stores()]
            facts |= await self.build_facts()
        return facts

    async def build_facts(self) -> dict[str, Any]:
        """Return ``git_hashes``, the commits from which PD and the stores were built; nothing if PD does not say."""
        with contextlib.suppress(PdError, LookupError, TypeError, AttributeError):
            members = (await self.ask("GET", "/members"))["members"]
            stores = [entry["store"] for entry in (await self.ask("GET", "/stores"))["stores"]]
            return {"git_hashes": {"pd": _git_hashes(members), "tikv": _git_hashes(stores)}}
        return {}

    async def tso_physical_ms(self, address: str) -> float | None:
        """Return the physical part of the last timestamp that this member saved, or None if it allocates none."""
        for line in (await self._get_from(address, "/metrics")).text.splitlines():
            if line.startswith("pd_cluster_tso{") and 'type="tso"' in line:
                return float(line.rpartition(" ")[2]) or None
        return None

    # Orders. PD's answer means that it has accepted the order, not that it has carried it out.

    async def resign_leader(self) -> None:
        """Make PD elect another leader."""
        await self.ask("POST", "/leader/resign")

    async def transfer_pd_leader(self, member: str) -> None:
        """Make this member PD's leader."""
        await self.ask("POST", f"/leader/transfer/{member}")

    async def set_priority(self, member: str, priority: int) -> None:
        """Set the priority with which a member of PD leads."""
        await self.ask("POST", f"/members/name/{member}", {"leader-priority": priority})

    async def split(self, keys: Sequence[bytes]) -> None:
        """Split regions at these keys."""
        await self.key_prefix()
        await self.ask("POST", "/regions/split", {"split_keys": [self.encode(key).hex() for key in keys]})

    async def split_region(self, region: int, key: bytes) -> None:
        """Split one region. Unlike ``split``, this does not wait for the region."""
        keys = [self.encode(key).hex()]
        await self._operator({"name": "split-region", "region_id": region, "policy": "usekey", "keys": keys})

    async def transfer_leader(self, region: int, store: int) -> None:
        """Transfer the leadership of a region to a store."""
        await self._operator({"name": "transfer-leader", "region_id": region, "to_store_id": store})

    async def transfer_peer(self, region: int, source: int, target: int) -> None:
        """Move a replica of a region from one store to another."""
        order = {"name": "transfer-peer", "region_id": region, "from_store_id": source, "to_store_id": target}
        await self._operator(order)

    async def place_region(self, region: int, roles: Mapping[int, str]) -> None:
        """Give a region replicas on these stores, each a ``leader``, ``follower``, ``voter`` or ``learner``."""
        stores = {"to_store_ids": list(roles), "peer_roles": list(roles.values())}
        await self._operator({"name": "transfer-region", "region_id": region, **stores})

    async def merge(self, source: int, target: int) -> None:
        """Merge a region into its neighbour ``target``."""
        await self._operator({"name": "merge-region", "source_region_id": source, "target_region_id": target})

    async def label_range(self, name: str, start: bytes, end: bytes, labels: Mapping[str, str]) -> None:
        """Add or replace a rule that labels the regions of a range. An empty ``end`` follows all keys."""
        await self.key_prefix()
        keys = [{"start_key": self.encode(start).hex(), "end_key": self.encode(end).hex() if end else ""}]
        pairs = [{"key": key, "value": value} for key, value in labels.items()]
        rule = {"id": f"quorumquake-{name}", "labels": pairs, "rule_type": "key-range", "data": keys}
        await self.ask("POST", "/config/region-label/rule", rule)

    async def remove_label(self, name: str) -> None:
        """Remove a rule of ``label_range``. Raises PdError if there is none."""
        await self.ask("DELETE", f"/config/region-label/rule/quorumquake-{name}")

    async def moving_regions(self) -> set[int]:
        """Return the ids of the regions that PD is changing now, by an order or by one of its schedulers."""
        operators = await self.ask("GET", "/operators")  # PD describes each in a line of text
        return {int(region) for region in re.findall(r"\bregion:(\d+)\(", str(operators))}

    async def withdraw(self, *regions: int) -> None:
        """Cancel PD's operators for these regions. While a region has an operator, PD gives it no other."""
        for region in regions:
            with contextlib.suppress(PdError):  # the region has no operator any more
                await self.ask("DELETE", f"/operators/{region}")

    async def add_scheduler(self, name: str) -> None:
        """Start a scheduler such as ``shuffle-leader-scheduler``, unless it runs."""
        if name not in await self.schedulers():
            await self.ask("POST", "/schedulers", {"name": name})

    async def remove_scheduler(self, name: str) -> None:
        """Stop a scheduler, if it runs."""
        if name in await self.schedulers():
            await self.ask("DELETE", f"/schedulers/{name}")

    async def pause_scheduler(self, name: str, seconds: int) -> None:
        """Pause a scheduler for this time."""
        await self.ask("POST", f"/schedulers/{name}", {"delay": seconds})

    async def change_setting(self, name: str, value: Any) -> None:
        """Change a setting of PD while it runs."""
        await self.ask("POST", "/config", {name: value})

    async def remove_member(self, name: str) -> None:
        """Remove a member from PD."""
        await self.ask("DELETE", f"/members/name/{name}")

    async def stop_moving_replicas(self) -> None:
        """Keep PD from moving, adding and removing replicas, and from merging regions."""
        kinds = ("region", "replica", "merge", "hot-region")
        await self.ask("POST", "/config", {f"{kind}-schedule-limit": 0 for kind in kinds})

    async def lift_store_limits(self) -> None:
        """Let each store gain and lose replicas as fast as it can, instead of 15 a minute."""
        await self.ask("POST", "/stores/limit", {"rate": 100_000})

    async def evict_leaders(self, store_id: int) -> None:
        """Keep moving leaders away from a store."""
        await self.ask("POST", "/schedulers", {"name": _EVICT, "store_id": store_id})

    async def stop_evicting(self, store_id: int) -> None:
        """Undo ``evict_leaders``, so that the store may lead again."""
        await self.ask("DELETE", f"/schedulers/{_EVICT}-{store_id}")

    async def evicted_stores(self) -> list[int]:
        """Return the stores of ``evict_leaders``."""
        if not (schedulers := await self.schedulers()):
            raise PdError("PD's leader has not started its schedulers yet")
        if _EVICT not in schedulers:
            return []
        return [int(store) for store in (await self.ask("GET", f"/scheduler-config/{_EVICT}/list"))["store-id-ranges"]]

    async def schedulers(self) -> list[str]:
        """Return the running schedulers."""
        return [str(name) for name in await self.ask("GET", "/schedulers") or ()]

    async def remove_store(self, store_id: int) -> None:
        """Move all replicas away from a store. It then becomes a tombstone."""
        await self.ask("DELETE", f"/store/{store_id}")

    async def set_zone(self, store_id: int, zone: str) -> None:
        """Set the label ``zone`` of a store, which survives its restarts."""
        await self.ask("POST", f"/store/{store_id}/label", {"zone": zone})

    async def change_rules(self, changes: Sequence[Mapping[str, Any]]) -> None:
        """Add and delete placement rules, all at once; ``action`` is ``add`` or ``del``."""
        await self.ask("POST", "/config/rules/batch", list(changes))

    async def replace_rules(self, rules: Sequence[Mapping[str, Any]]) -> None:
        """Replace all placement rules by these, which must be in the group ``pd``."""
        await self.ask("POST", "/config/placement-rule", [{"group_id": "pd", "rules": list(rules)}])

    async def _operator(self, order: dict[str, Any]) -> None:
        await self.ask("POST", "/operators", order)

    async def _list(self, name: Literal["stores", "members", "regions"]) -> Sequence[dict[str, Any]]:
        return (await self.ask("GET", f"/{name}")).get(name) or ()

    async def _get_from(self, address: str, path: str, headers: Mapping[str, str] | None = None) -> httpx.Response:
        try:
            return await self._client.get(self.access.url(address, path), headers=headers)
        except (httpx.HTTPError, ssl.SSLError) as error:
            raise PdError(f"{address}: {_text(error)}") from None

    async def _etcd(self, verb: str, content: dict[str, Any]) -> dict[str, Any]:
        try:
            answer = await self._client.post(self.access.url(self._addresses[0], f"/v3/kv/{verb}"), json=content)
            return answer.raise_for_status().json()
        except (httpx.HTTPError, ValueError) as error:
            raise PdError(f"the etcd of PD refuses the call {verb}: {error}") from None

    async def ask(
        self, method: Literal["GET", "POST", "DELETE"], path: str, content: Any = None, version: int = 1
    ) -> Any:
        """Send a request to one member after another, and return the JSON of the first good answer."""
        failures = []
        statuses = set[int]()
        for address in list(self._addresses):
            url = self.access.url(address, f"/pd/api/v{version}{path}")
            try:
                answer = await self._client.request(method, url, json=content)
            except (httpx.HTTPError, ssl.SSLError) as error:  # httpx passes on an alert after the handshake
                failures.append(f"{address}: {_text(error)}")
                continue
            if answer.is_success:
                self._addresses.sort(key=lambda other: other != address)  # ask this member first next time
                return _json(answer.text)
            failures.append(f"{address}: {answer.status_code} {answer.text.strip()[:200]}")
            statuses.add(answer.status_code)
            if _REFUSED_ORDER.search(answer.text):  # the other members would only ask the same leader again
                break
        raise PdError("; ".join(failures), statuses)


def _git_hashes(servers: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return the distinct commits of servers. A build without git has words such as ``None`` instead."""
    found = {str(server.get("git_hash")) for server in servers}
    return sorted(commit for commit in found if re.fullmatch(r"[0-9a-f]{7,64}(-dirty)?", commit))


def _text(error: Exception) -> str:
    return str(error) or type(error).__name__


def _json(text: str) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        return {}


def _store(entry: dict[str, Any], location_keys: Sequence[str]) -> StoreInfo:
    store = entry["store"]
    status = entry.get("status", {})
    labels = {label["key"]: label.get("value", "") for label in store.get("labels") or ()}
    return StoreInfo(
        id=store["id"],
        address=store.get("address", ""),
        version=store.get("version", ""),
        state=store.get("state_name", ""),
        regions=status.get("region_count", 0),
        zone=labels.get("zone", ""),
        status_address=store.get("status_address", ""),
        is_busy=status.get("is_busy", False),
        location=location_of(labels, location_keys),
    )


def _in_order(entries: Iterable[dict[str, Any]]) -> list[PdRegion]:
    return sorted(map(_region, entries), key=lambda region: region.start)


def _region(entry: dict[str, Any]) -> PdRegion:
    """Convert a region in an answer of PD."""
    leader = (entry.get("leader") or {}).get("store_id", 0)
    epoch = entry.get("epoch") or {}
    lagging = [*(entry.get("pending_peers") or ()), *(down.get("peer", {}) for down in entry.get("down_peers") or ())]
    return PdRegion(
        id=entry["id"],
        start=bytes.fromhex(entry.get("start_key", "")),
        end=bytes.fromhex(entry.get("end_key", "")),
        stores=tuple(sorted(peer["store_id"] for peer in entry.get("peers") or ())),
        leader=leader,
        healthy=bool(leader) and not entry.get("pending_peers") and not entry.get("down_peers"),
        voters=tuple(peer["store_id"] for peer in entry.get("peers") or () if not peer.get("is_learner")),
        epoch=(epoch.get("version", 0), epoch.get("conf_ver", 0)),
        lagging=tuple(peer.get("store_id", 0) for peer in lagging),
    )
