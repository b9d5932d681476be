"""Fills a new cluster with regions and data that get no requests, from ``PRELOAD_START`` to the last key.

The Go program makes up the data and lists these regions; see ``cluster/go/backups/preload.go``.

The data consists of random rows of 1 KB, which the stores ingest as files. PD does not merge these regions. The run
waits for their replicas and leaders, and up to five minutes for the slow scores to fall.
"""

import asyncio
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, BinaryIO, Final

import msgspec

from quorumquake.cluster.api import OnStep
from quorumquake.cluster.tikv.access import PRELOAD_START
from quorumquake.cluster.tikv.clients.client_go.numbered_calls import NumberedCalls, numbered_calls
from quorumquake.cluster.tikv.cluster import TikvCluster
from quorumquake.cluster.tikv.pd.api import PdApi, PdError
from quorumquake.cluster.tikv.pd.readiness import spread_leaders
from quorumquake.cluster.tikv.preload_room import PER_REPLICA, require_capacity, require_space, with_regions
from quorumquake.cluster.tikv.settings.values import Table
from quorumquake.harness.config.preload import Preload
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.text import WarningText, count, printable
from quorumquake.harness.system.memory import amount

ROW_BYTES: Final = 1000
_ROWS_PER_FILE: Final = 8000
_FILES_AT_ONCE: Final = 2
_BORDERS_PER_SPLIT: Final = 100
_REQUEST_S: Final = 120.0
_READY_S: Final = 120.0  # without progress; a store reports a quiet region once a minute
_CALM_S: Final = 25.0  # likewise; a store reports its slow score every 10 s
_LONGEST_S: Final = 86_400
_EVICTOR: Final = "evict-slow-store-scheduler"
_POLL_S: Final = 1.0
_FAIR_SHARE: Final = 0.7  # of an equal share of the leaders, for each store


class Census(msgspec.Struct, frozen=True):
    """The number of preloaded regions, of those that lack a leader or a replica, and of the leaders on each store."""

    regions: int = 0
    unready: int = 0
    leaders: dict[int, int] = {}

    def lacking_leaders(self, stores: int) -> int:
        """Return how many leaders must move until each of so many stores has a fair share."""
        led = [*self.leaders.values(), *[0] * (stores - len(self.leaders))]
        return sum(max(int(_FAIR_SHARE * self.regions / stores) - leaders, 0) for leaders in led)


class _Reply(msgspec.Struct, frozen=True):
    id: int
    error: str = ""
    is_final: bool = False
    ts: int = 0
    census: Census = Census()


def border_of(region: int) -> bytes:
    """Return the first key of a preloaded region, by its number from 0."""
    return PRELOAD_START + (b"%07d/" % region if region else b"")


def files_of(preload: Preload) -> Iterator[dict[str, Any]]:
    """Yield the rows of each file to ingest. The regions get equal shares."""
    rows = preload.size // ROW_BYTES
    for region in range(preload.regions):
        own = rows // preload.regions + (region < rows % preload.regions)
        prefix = PRELOAD_START + b"%07d/" % region
        for first in range(0, own, _ROWS_PER_FILE):
            yield {"prefix": prefix, "first": first, "count": min(own - first, _ROWS_PER_FILE), "size": ROW_BYTES}


class Preloader:
    """Preloads a cluster, if ``plan`` was called before its start.

    Args:
        cluster: the cluster.
        forget_logs: lets the saved logs of the servers begin now. Each region adds many lines, which reports search.

    Attributes:
        preload: what it will get, with the number of regions.
    """

    def __init__(self, cluster: TikvCluster, forget_logs: Callable[[], None]) -> None:
        self.preload = Preload()
        self._cluster = cluster
        self._forget_logs = forget_logs
        self._replicas = 0

    def plan(self, preload: Preload, settings: Sequence[Table], replicas: int) -> int:
        """Return the bytes of memory that stores with these settings need for the preload. Raises UsageError."""
        require_capacity(preload, settings)
        self.preload = with_regions(preload, settings)
        self._replicas = replicas
        return self.preload.regions * replicas * PER_REPLICA

    async def require_space(self, find_folder: Callable[[], Path | None]) -> None:
        """Raise an EnvironmentFailure if the data does not fit into the stores' folder, if that is known."""
        if self.preload.size and (folder := await asyncio.to_thread(find_folder)):
            require_space(self.preload.size, self._replicas, folder)

    async def fill(self, split_keys: Sequence[bytes], on_step: OnStep, log: BinaryIO) -> None:
        """Fill the cluster, wait until it is calm, and add that to its facts. Raises EnvironmentFailure."""
        began = time.monotonic()
        cluster, api = self._cluster, self._cluster.api
        with EnvironmentFailure.wrapping(PdError, "the cluster could not be preloaded, because PD failed"):
            await api.label_range("no-merges", PRELOAD_START, b"", {"merge_option": "deny"})
            await self._pause_evictions(_LONGEST_S)  # PD would keep a store that is busy now without leaders
            census = await self._load(on_step, log)
            await self._pause_evictions(0)
            score = await api.highest_slow_score()
            await spread_leaders(api, split_keys)  # PD has moved the workload's leaders away from the store that split
            names = {store.id: cluster.servers.name_at(store.address) for store in await api.stores()}
        await cluster.pd.look()
        leaders = ", ".join(sorted(f"{name} {census.leaders.get(store, 0)}" for store, name in names.items()))
        if census.lacking_leaders(len(names)):
            on_step(WarningText(f"warning: PD has not spread the leaders of the preloaded regions evenly: {leaders}"))
        if score > 1:
            problem = f"after the preload, a store has the slow score {score} of 100"
            on_step(WarningText(f"warning: {problem}, so PD may evict it sooner"))
        self._forget_logs()
        data = f"{amount(self.preload.size)} in " if self.preload.size else ""
        cluster.facts["preload"] = f"{data}{count(census.regions, 'idle region' if data else 'empty region')}"
        cluster.facts["preloaded_leaders"] = leaders
        cluster.facts["preloaded_in"] = f"{time.monotonic() - began:.0f} s"

    async def _pause_evictions(self, seconds: int) -> None:
        if _EVICTOR in await self._cluster.api.schedulers():
            await self._cluster.api.pause_scheduler(_EVICTOR, seconds)

    async def _load(self, on_step: OnStep, log: BinaryIO) -> Census:
        api, pd = self._cluster.api, self._cluster.pd_addresses
        async with numbered_calls("the program that preloads", "--backups", _Reply, pd, api.access, log) as calls:
            calls.send()  # the set-up of backups, of which it needs nothing
            loader = _Loader(calls, api, self.preload, on_step)
            await loader.split()
            if self.preload.size:
                await loader.wait(for_slow_stores=False)  # an empty region moves quickly, and without PD's limits
                await loader.write()
            return await loader.wait()


class _Loader:
    def __init__(self, calls: NumberedCalls[_Reply], api: PdApi, preload: Preload, on_step: OnStep) -> None:
        self._calls = calls
        self._api = api
        self._preload = preload
        self._on_step = on_step

    async def _ask(self, op: str, **fields: Any) -> _Reply:
        reply = await self._calls.ask(op, _REQUEST_S, **fields)
        if reply.is_final:
            raise EnvironmentFailure("these stores cannot ingest files: give --preload only a number of regions")
        if reply.error:
            raise EnvironmentFailure(
                f"the cluster did not take the preload, so try less: {printable(reply.error, 300)}"
            )
        return reply

    async def split(self) -> None:
        """Create and scatter the regions. Each batch begins with the last region of the one before."""
        regions = self._preload.regions
        for first in range(0, max(regions - 1, 1), _BORDERS_PER_SPLIT):
            self._on_step(f"preloading: {first:,} of {count(regions, 'region')}")
            numbers = range(first, min(first + _BORDERS_PER_SPLIT + 1, regions))
            await self._ask("split", borders=[border_of(number) for number in numbers])

    async def write(self) -> None:
        """Ingest all data."""
        ts = (await self._ask("timestamp")).ts
        files = files_of(self._preload)
        written = 0
        shown = -1

        async def work() -> None:
            nonlocal written, shown
            for rows in files:
                if (percent := 100 * written // self._preload.size // 5 * 5) > shown:
                    shown = percent
                    self._on_step(f"preloading: {percent} % of {amount(self._preload.size)}")
                await self._ask("fill", ts=ts, rows=rows)
                written += rows["count"] * ROW_BYTES

        workers = [asyncio.create_task(work()) for _ in range(_FILES_AT_ONCE)]
        try:
            await asyncio.gather(*workers)
        finally:
            for worker in workers:
                worker.cancel()

    async def wait(self, *, for_slow_stores: bool = True) -> Census:
        """Wait until all regions have their leaders and replicas, and then for as long as the cluster gets calmer.

        It is calm when the leaders are spread, PD moves nothing, and no store is slow. A slow score of 100 takes five
        minutes to fall.
        """
        self._on_step("preloading: waiting until the leaders are spread and the stores are calm")
        stores = len(await self._api.stores())
        replicas = min(await self._api.replicas(), stores)
        least: tuple[int, int] | None = None
        progress_at = time.monotonic()
        while True:
            census = (await self._ask("count", borders=[PRELOAD_START], replicas=replicas)).census
            unready = census.unready + max(self._preload.regions - census.regions, 0)
            slowness = await self._api.highest_slow_score() - 1 if for_slow_stores else 0
            to_do = (unready, census.lacking_leaders(stores) + len(await self._api.moving_regions()) + slowness)
            if least is None or to_do < least:
                least, progress_at = to_do, time.monotonic()
            waited_s = time.monotonic() - progress_at
            if not unready and (not to_do[1] or waited_s > _CALM_S):
                return census
            if waited_s > _READY_S:
                what = f"{unready:,} of the {count(max(census.regions, unready), 'preloaded region')}"
                raise EnvironmentFailure(f"{what} got no leader or lack a replica: try a smaller --preload")
            await asyncio.sleep(_POLL_S)
