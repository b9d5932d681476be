"""Reads the metrics of the stores, and adds up their events over all their processes.

A counter starts again with its process, so a store is also read just before a fault ends it.
"""

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

import httpx

from quorumquake.cluster.api.raft import USUAL_REPLICAS
from quorumquake.cluster.hosts.host import Order
from quorumquake.cluster.tikv.pd.api import PdApi, PdError
from quorumquake.cluster.tikv.status.metrics_page import MetricsPage, fetch_page
from quorumquake.harness.records import reach
from quorumquake.harness.records.reach import LONG_VALUES, ROWS, Reach, sum_known

EVERY_S: Final = 30.0  # a page takes much CPU time, but a server that crashes loses what it has counted since
READ_S: Final = 3.0  # the timeout for a page
BEFORE_END_S: Final = 1.0  # the timeout for a page while a fault waits for it


@dataclass
class _Process:
    """What a process of a store has counted: before the main phase, and up to its last page."""

    before: dict[str, int]
    counts: dict[str, int] = field(default_factory=dict)
    read_at_end: bool = False


@dataclass
class _MeteredStore:
    """A store, and its processes by the time of their start.

    Attributes:
        status_address: where it serves its metrics.
        from_zero: whether the baseline of a new process is zero; False for one that ran before the main phase.
        is_paused: whether a fault has frozen it, so that it cannot answer.
        has_left: whether PD no longer lists it.
        is_late: whether it did not answer at the start.
        held: the result of ``long_values_held`` on its last page that had one.
        gained: the sum of all rises of ``held``, which outlasts a process, and falls by garbage collection.
    """

    status_address: str
    from_zero: bool
    processes: dict[int, _Process] = field(default_factory=dict)
    is_paused: bool = False
    has_left: bool = False
    is_late: bool = False
    held: int | None = None
    gained: int | None = None

    def note(self, page: MetricsPage) -> _Process:
        """Record the counters of a page of metrics; return the record of the store's process that served the page."""
        counts = page.counts()
        process = self.processes.setdefault(page.started, _Process({} if self.from_zero else counts))
        process.counts |= {row: max(number, process.counts.get(row, 0)) for row, number in counts.items()}
        self.from_zero = True
        if (held := page.long_values_held()) is not None:
            self.gained = (self.gained or 0) + (0 if self.held is None else max(held - self.held, 0))
            self.held = held
        return process

    def count(self, row: str) -> int | None:
        """Return how many events of the kind ``row`` the store has had since the main phase began; None if unknown."""
        found = (process for process in self.processes.values() if row in process.counts)
        numbers = [process.counts[row] - process.before.get(row, 0) for process in found]
        return sum_known([*numbers, self.gained if row == LONG_VALUES else None])

    def has_gap(self, just_read: _Process | None) -> bool:
        """Return whether the store's counts may be incomplete: it was first read late, or a process ended unread."""
        whole = all(process.read_at_end or process is just_read for process in self.processes.values())
        return self.is_late or not self.processes or not whole


class StoreMeter:
    """Implements ``cluster.facilities.Meter`` for the stores that PD lists.

    Args:
        open_api: returns a client of PD, which the meter closes.
        name_at: returns the name of the store at ``HOST:PORT``.
        every_s: the seconds between two readings; 0 if the stores are read only at the start and at the end.

    Attributes:
        shared: whether others may use the cluster, too.
        page_s: how long ``read`` waits for a store.
        on_page: receives each page of metrics that a store has served.
    """

    def __init__(
        self, open_api: Callable[[], PdApi], name_at: Callable[[str], str] = str, every_s: float = EVERY_S
    ) -> None:
        self.every_s = every_s
        self.shared = True
        self.page_s = READ_S
        self.on_page: Callable[[bytes], None] = lambda _: None
        self._open_api = open_api
        self._name_at = name_at
        self._api: PdApi | None = None  # while it counts
        self._client: httpx.AsyncClient | None = None
        self._stores: dict[str, _MeteredStore] = {}
        self._knows_stores = False
        self._replicas = USUAL_REPLICAS  # until PD has answered
        self._last_readings: set[asyncio.Task[None]] = set()

    async def begin(self) -> None:
        """Connect, and read the stores' metrics as the baseline for later counts."""
        self._api = self._open_api()
        self._client = self._api.access.http_client(self.page_s)
        with contextlib.suppress(PdError, TimeoutError, LookupError, TypeError, ValueError):
            async with asyncio.timeout(READ_S):
                self._replicas = max(await self._api.replicas(), 1)
        await self.read()
        for store in self._stores.values():
            store.is_late = not store.processes

    async def close(self) -> None:
        """Close all connections."""
        api = self._api
        client = self._client
        self._api = None
        self._client = None
        if api is not None and client is not None:
            await asyncio.gather(api.close(), client.aclose())

    async def read(self) -> Reach:
        """Read all stores' metrics; return the counts of elections, splits and other events since ``begin``."""
        await self._find_stores()
        read = await asyncio.gather(*(self._read(store, self.page_s) for store in self._stores.values()))
        stores = self._stores.values()
        sums = {row: sum_known(store.count(row) for store in stores) for row in ROWS}
        counts = {row: found and -(-found // per_event(row, self._replicas)) for row, found in sums.items()}
        for row in (reach.ENGINE_READS, *reach.LIMITS_MET.values()):
            if times := sum_known(store.count(row) for store in stores):
                counts[row] = times
        if not any(store.processes for store in stores):
            return Reach(counts, "no store answered with its metrics")
        why = "the metrics of the stores lack the series" if None in counts.values() else ""
        gaps = [
            name for (name, store), reading in zip(self._stores.items(), read, strict=True) if store.has_gap(reading)
        ]
        return Reach(counts, why, sorted(gaps), self.shared)

    async def before_order(self, node: str, order: Order) -> None:
        """Read a store's metrics before it is killed or stopped, for at most ``BEFORE_END_S``; also track pauses.

        Servers that are ordered to end together wait for each other, so that they still end together.
        """
        store = self._stores.get(node)
        if order in ("kill", "stop"):
            if store is not None:
                reading = asyncio.create_task(self._read_last(store))
                self._last_readings.add(reading)
                reading.add_done_callback(self._last_readings.discard)
            await asyncio.sleep(0)
            if self._last_readings:
                await asyncio.wait(self._last_readings)
        elif store is not None and order != "start":
            store.is_paused = order == "pause"

    async def _find_stores(self) -> None:
        """Add the stores that have joined. Without an answer of PD, the known ones are read all the same."""
        assert self._api is not None
        with contextlib.suppress(PdError, TimeoutError, LookupError, TypeError, AttributeError):
            async with asyncio.timeout(READ_S):
                listed = await self._api.stores()
            found = {
                self._name_at(store.address): reachable_status_address(store.address, store.status_address)
                for store in listed
                if store.status_address
            }
            for name, address in found.items():
                self._stores.setdefault(name, _MeteredStore(address, self._knows_stores)).status_address = address
            for name, store in self._stores.items():
                store.has_left = name not in found
            self._knows_stores = True

    async def _read(self, store: _MeteredStore, limit_s: float) -> _Process | None:
        """Fetch and record a store's metrics; return the record of its process, or None without an answer in time."""
        page = None if store.is_paused or store.has_left else await self._page(store.status_address, limit_s)
        return None if page is None else store.note(page)

    async def _read_last(self, store: _MeteredStore) -> None:
        if process := await self._read(store, BEFORE_END_S):
            process.read_at_end = True
        store.is_paused = False

    async def _page(self, address: str, limit_s: float) -> MetricsPage | None:
        """Return the metrics of a store; None if it does not answer in time, or with none of the series."""
        if self._api is None or self._client is None:
            return None
        url = self._api.access.url(address, "/metrics")
        if (whole := await fetch_page(self._client, url, limit_s, may_compress=not self.every_s)) is None:
            return None
        self.on_page(whole)
        page = MetricsPage(whole)
        return page if page.counts() else None


def reachable_status_address(address: str, status_address: str) -> str:
    """Return the ``HOST:PORT`` of a store's metrics. Replace a wildcard host by that of the store's main address."""
    host, _, port = status_address.rpartition(":")
    if host in ("0.0.0.0", "[::]"):  # noqa: S104 (nothing listens here)
        return f"{address.rpartition(':')[0]}:{port}"
    return status_address


def per_event(row: str, replicas: int) -> int:
    """Return by how much one event of the kind ``row`` raises its metric, summed over all stores."""
    asked_for_votes = max(replicas - 1, 1)
    return {reach.ELECTIONS: asked_for_votes, reach.MERGES: replicas, reach.LONG_VALUES: replicas}.get(row, 1)
