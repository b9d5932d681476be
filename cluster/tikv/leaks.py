"""Reads what the stores of a cluster in Docker use, and what they hold once they are idle. It judges nothing.

The timers in the settings of TiKV decide the bounds for leaks.
"""

import asyncio
import contextlib
import functools
import re
import time
import zlib
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from dataclasses import KW_ONLY, InitVar, dataclass
from pathlib import Path
from typing import Final, NamedTuple

import httpx

from quorumquake.cluster.api.stalls import Answer
from quorumquake.cluster.hosts.host import Host
from quorumquake.cluster.linux.process_usage import seen_by, usage_of
from quorumquake.cluster.tikv.pd.api import PdApi, PdError, PdRegion, StoreInfo
from quorumquake.cluster.tikv.releases import lacks
from quorumquake.cluster.tikv.settings.timers import positive_number
from quorumquake.cluster.tikv.settings.values import Table, duration_ms, value_at
from quorumquake.cluster.tikv.setup.layout import DATA
from quorumquake.cluster.tikv.status.meter import reachable_status_address
from quorumquake.cluster.tikv.status.metrics_page import fetch_page, samples_in
from quorumquake.cluster.tikv.status.replica_state import read_replica_state
from quorumquake.harness.records import leaks
from quorumquake.harness.records.leaks import HOLDINGS, Reading
from quorumquake.harness.records.stalls.bound import MARGIN
from quorumquake.harness.records.usage import Usage

_PAGE_S: Final = 10.0
_SEARCH_S: Final = 20.0  # the time limit for the search for removed replicas
_MOST_NAMED: Final = 5  # the most files or replicas that a reading names
_BUSY_LEVEL_0: Final = 4  # files; with many, a store postpones the deletion of ranges
_OLD_SNAPSHOT_S: Final = 20  # a store also keeps the ranges that a snapshot can read

# A series is the name of a gauge, and then the values of its labels.
_GAUGES: Final = frozendict({
    leaks.SNAPSHOTS: ("tikv_engine_num_snapshots", "kv"),
    leaks.WAITING_LOCKS: ("tikv_lock_wait_queue_entries_gauge_vec", "waiters"),
    leaks.COMMANDS: ("tikv_scheduler_contex_total",),  # the typo is TiKV's
    leaks.FEED_CONNECTIONS: ("tikv_cdc_grpc_connection_count",),
    leaks.FEED_REGIONS: ("tikv_cdc_captured_region_total",),
    leaks.FEED_BYTES: ("tikv_cdc_sink_memory_bytes",),
    leaks.REPLICAS: ("tikv_raftstore_region_count", "region"),  # minus the replicas that PD lists
    leaks.RANGES: ("tikv_pending_delete_ranges_of_stale_peer",),
})
_OLDEST: Final = ("tikv_engine_oldest_snapshot_duration", "kv")
_STARTED: Final = ("process_start_time_seconds",)
_AT_LEVEL: Final = ("tikv_engine_num_files_at_level",)
_NAMES: Final = "|".join(series[0] for series in (*_GAUGES.values(), _OLDEST, _STARTED, _AT_LEVEL))
_SNAPSHOT_FILE: Final = re.compile(r"(gen|rev)_(\d+)_\d+_\d+\.meta")
_IMPORT_FILE: Final = re.compile(r"[0-9a-f-]{36}_(\d+)_(\d+)_(\d+)_[a-z]+_2\.sst")  # older names may stay for a week
_KEEPALIVE: Final = (("time", "10s"), ("timeout", "3s"))
_CLEAN_TICKS: Final = "raftstore.clean-stale-ranges-tick"
_NEVER_MS: Final = 365 * 24 * 3_600_000
_GAUGES_MS: Final = 10_000  # a store refreshes its slowest gauges at this interval, which no setting changes


class _Store(NamedTuple):
    """A store with the epoch of each region of which PD lists a replica on it, as (version, conf_ver).

    Of the replicas of preloaded regions, it has only the number.
    """

    node: str
    url: str
    epochs: Mapping[int, tuple[int, int]]
    version: str
    preloaded: int = 0


@dataclass(eq=False)
class StoreHoldings:
    """Implements ``cluster.facilities.Holdings``.

    Args:
        api: a client of PD.
        hosts: the nodes by name; stores may join.
        name_at: returns the name of the store at ``HOST:PORT``.
        settings: returns the settings of the stores.
        shares_machine: whether the stores are processes of this machine.
    """

    api: PdApi
    hosts: Mapping[str, Host]
    name_at: Callable[[str], str]
    settings: InitVar[Callable[[], Sequence[Table]]]
    _: KW_ONLY
    shares_machine: bool

    def __post_init__(self, settings: Callable[[], Sequence[Table]]) -> None:
        self._timers = functools.cache(lambda: longest_leak_timers(settings()))  # lazy: ``settings`` is costly

    def bounds_ms(self) -> dict[str, int]:
        """Return how long an idle store may keep each holding."""
        return self._timers().bounds_ms

    async def usage(self, time_ns: int, may_read_disks: Callable[[], bool]) -> list[Usage]:
        """Measure each store that runs. No fault begins between a call of ``may_read_disks`` and the reading."""
        stores = [name for name, host in self.hosts.items() if host.role == "tikv"]
        return [
            Usage(time_ns, node, **used)
            for node in stores
            if (pid := await self.pid_of(node)) and (used := usage_of(pid, DATA if may_read_disks() else ""))
        ]

    async def read(self, time_ns: int, nodes: Collection[str] | None, suspects: Collection[str]) -> list[Reading]:
        """Read these stores, or all that are up. Return nothing if PD does not answer.

        The readings of the ``suspects`` also name their removed replicas, which takes many requests. With a
        preload they do not, because its replicas would seem to be removed ones.
        """
        try:
            infos, regions = await self.api.stores(), await self.api.regions()
            idle = (await self.api.preloaded()).replicas
        except PdError:
            return []
        digest = zlib.crc32(repr([*((region.id, region.epoch) for region in regions), *idle.items()]).encode())
        stores = [self._store(info, regions, idle) for info in infos if info.state == "Up" and info.status_address]
        highest = max((region.id for region in regions), default=0)
        async with self.api.access.http_client(_PAGE_S) as client:

            async def read_one(store: _Store) -> Reading:
                reading = await self._read(client, store, Reading(time_ns, store.node, regions=digest))
                if store.node in suspects and not idle and (surplus := reading.held.get(leaks.REPLICAS, 0)) > 0:
                    reading.named[leaks.REPLICAS] = await _removed_replicas(client, store, highest, surplus)
                return reading

            return await asyncio.gather(*(read_one(store) for store in stores if nodes is None or store.node in nodes))

    def _store(self, info: StoreInfo, regions: Sequence[PdRegion], idle: Mapping[int, int]) -> _Store:
        url = self.api.access.url(reachable_status_address(info.address, info.status_address), "")
        epochs = {region.id: region.epoch for region in regions if info.id in region.stores}
        return _Store(self.name_at(info.address), url, epochs, info.version, idle.get(info.id, 0))

    async def pid_of(self, node: str) -> int:
        """Return the process of a node's server; 0 if it is no process of this machine."""
        return (await self.hosts[node].state()).pid if self.shares_machine and node in self.hosts else 0

    async def _read(self, client: httpx.AsyncClient, store: _Store, empty: Reading) -> Reading:
        if (page := await fetch_page(client, f"{store.url}/metrics", _PAGE_S, may_compress=False)) is None:
            empty.unseen.update(dict.fromkeys(HOLDINGS, "the store did not answer"))
            return empty
        reading = gauges_in(page, empty, len(store.epochs) + store.preloaded, store.version)
        pid = await self.pid_of(store.node)
        for holding, folder in ((leaks.SNAPSHOT_FILES, "snap"), (leaks.IMPORT_FILES, "import")):
            try:
                files = list(seen_by(pid, f"{DATA}/{folder}").iterdir())
            except OSError:
                reading.unseen[holding] = "its files need root, and a Docker engine on this machine"
                continue
            names = sorted([name async for name in self._obsolete(client, store, files)])
            reading.held[holding] = len(names)
            reading.named.update({holding: names[:_MOST_NAMED]} if names else {})
        return reading

    async def _obsolete(self, client: httpx.AsyncClient, store: _Store, files: Sequence[Path]) -> AsyncIterator[str]:
        """Yield the files that TiKV's next collection must remove. It may keep any other one for good."""
        for file in files:
            if found := _SNAPSHOT_FILE.fullmatch(file.name):
                has_expired = found[1] == "gen" and 1000 * _age_s(file) > self._timers().unsent_snapshot_ms
                if has_expired or await _has_no_replica(client, store, int(found[2])):
                    yield file.name
            elif found := _IMPORT_FILE.fullmatch(file.name):
                region, conf_ver, version = map(int, found.groups())
                now = store.epochs.get(region, (0, 0))
                if version < now[0] or conf_ver < now[1] or await _has_no_replica(client, store, region):
                    yield file.name


def gauges_in(page: bytes, empty: Reading, listed_replicas: int, version: str = "") -> Reading:
    """Return a reading with the gauges of a page of metrics. PD lists ``listed_replicas`` on its store."""
    samples = list(samples_in(page, _NAMES))
    values = {(sample.name, *sample.labels.values()): round(sample.value) for sample in samples}
    held = {holding: values[series] for holding, series in _GAUGES.items() if series in values}
    unseen = {
        holding: leaks.NO_GAUGE if lacks(version, series[0]) else "the store lacks the gauge"
        for holding, series in _GAUGES.items()
        if holding not in held
    }
    if leaks.REPLICAS in held:
        held[leaks.REPLICAS] = max(held[leaks.REPLICAS] - listed_replicas, 0)
    level_0 = [sample.value for sample in samples if sample.labels.items() >= {("db", "kv"), ("level", "0")}]
    process, oldest_s = values.get(_STARTED, 0), values.get(_OLDEST, 0)
    if held.get(leaks.RANGES) and (max(level_0, default=0) >= _BUSY_LEVEL_0 or oldest_s >= _OLD_SNAPSHOT_S):
        del held[leaks.RANGES]
        unseen[leaks.RANGES] = "the store waits for a compaction, or for an old snapshot"
    return Reading(empty.time, empty.node, process, empty.regions, held, unseen, oldest_s=oldest_s)


def _age_s(file: Path) -> float:
    try:
        return time.time() - file.stat().st_mtime
    except OSError:
        return 0


async def _has_no_replica(client: httpx.AsyncClient, store: _Store, region: int) -> bool:
    if region in store.epochs:
        return False
    state = await read_replica_state(client, store.url, region, str)
    return isinstance(state, Answer) and state.outcome == "not-leader"


async def _removed_replicas(client: httpx.AsyncClient, store: _Store, highest: int, surplus: int) -> list[str]:
    """Ask a store for each region id that PD does not list on it, the newest first. No call lists its replicas."""
    found: list[str] = []
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_SEARCH_S):
            # A region that has merged away may have had a higher id than all that are left.
            for region in (*range(highest, 0, -1), *range(highest + 1, 2 * highest)):
                if len(found) >= min(surplus, _MOST_NAMED):
                    break
                state = None if region in store.epochs else await read_replica_state(client, store.url, region, str)
                if state is not None and not isinstance(state, Answer):
                    found.append(f"replica {state.peer} of region {region}")
    return found


class LeakTimers(NamedTuple):
    """How long an idle store may keep each holding, and the age from which an unsent snapshot is a leak."""

    bounds_ms: dict[str, int]
    unsent_snapshot_ms: int


def leak_timers_of(tikv: Table) -> LeakTimers:
    """Return the timers of a store with these settings. docs/checks.md#leaks names them."""

    def of_raftstore(name: str, default: str) -> int:
        return duration_ms(tikv, f"raftstore.{name}", default)

    check_ms = of_raftstore("peer-stale-state-check-interval", "5m")
    own_ms = {
        leaks.WAITING_LOCKS: _wait_ms(tikv, "wait-for-lock-timeout", 1000)
        + _wait_ms(tikv, "wake-up-delay-duration", 20),
        leaks.SNAPSHOT_FILES: of_raftstore("snap-mgr-gc-tick-interval", "1m"),
        leaks.IMPORT_FILES: of_raftstore("cleanup-import-sst-interval", "10m"),
        # A replica asks PD after the first two timers, and one such round may fail.
        leaks.REPLICAS: 2 * (of_raftstore("max-leader-missing-duration", "2h") + check_ms) + check_ms,
        # The gauge lags by one pass.
        leaks.RANGES: 2 * of_raftstore("region-worker-tick-interval", "1s") * positive_number(tikv, _CLEAN_TICKS, 10),
    }
    vanished_client_ms = sum(duration_ms(tikv, f"server.grpc-keepalive-{key}", usual) for key, usual in _KEEPALIVE)
    bounds_ms = {name: MARGIN * (vanished_client_ms + _GAUGES_MS + own_ms.get(name, 0)) for name in leaks.HOLDINGS}
    never = {name: _NEVER_MS for name, interval in own_ms.items() if not interval}  # 0 turns a tick off
    return LeakTimers(bounds_ms | never, of_raftstore("snap-gc-timeout", "4h"))


def longest_leak_timers(stores: Sequence[Table]) -> LeakTimers:
    """Return the longest value of each timer among stores with these settings."""
    timers = list(map(leak_timers_of, stores))
    bounds_ms = {name: max(store.bounds_ms[name] for store in timers) for name in leaks.HOLDINGS}
    return LeakTimers(bounds_ms, max(store.unsent_snapshot_ms for store in timers))


def _wait_ms(settings: Table, name: str, default_ms: int) -> int:
    """Return a duration of pessimistic transactions, which may also be a number of milliseconds."""
    key = f"pessimistic-txn.{name}"
    value = value_at(settings, key, default_ms)
    return value if isinstance(value, int) else duration_ms(settings, key, "")
