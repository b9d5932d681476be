"""Polls PD for the state of the cluster, and reports each change to its listeners."""

import asyncio
import contextlib
import platform
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Final

from quorumquake.cluster.api.drill import Lookout, SeenRegion, SeenStores
from quorumquake.harness.core.text import count, either, size
from quorumquake.harness.core.time import MILLISECOND, SECOND, Clock
from quorumquake.harness.records.drill.disaster_entries import State
from quorumquake.harness.records.drill.entries import Entry, Event, Regions
from quorumquake.harness.system.aio import cancel_all
from quorumquake.harness.system.memory import Memory
from quorumquake.harness.system.tuning import usable_cores

_REGIONS_NS: Final = 250 * MILLISECOND
_SERVERS_NS: Final = 500 * MILLISECOND
_SYNC_NS: Final = 200 * MILLISECOND
_MODE_NS: Final = 10 * SECOND  # between two queries to a PD that has shown no state of DR Auto-Sync
_COUNT_NS: Final = 30 * SECOND


class ClusterWatch:
    """Implements ``cluster.api.drill.Watch``, which describes the attributes and methods."""

    lookout: Lookout
    clock: Clock

    def __init__(self) -> None:
        self.regions: list[SeenRegion] = []
        self.pd_leader = self.last_pd_leader = self.sync_state = ""
        self.stores: SeenStores | None = None
        self.evicted: tuple[str, ...] = ()
        self.restless_at = 0
        self.on_sync: Callable[[State], None] | None = None
        self._keys = self._total = self._recorded_total = self._sync_number = self._mode_due = 0
        self._answered: Counter[str] = Counter()  # when the last successful poll of each kind began
        self._sync_lock = asyncio.Lock()
        self._users = 0  # of ``closely``
        self._loops: list[asyncio.Task[None]] = []
        self._listeners: list[Callable[[Entry], None]] = []

    def open(self, lookout: Lookout, keys: int) -> None:
        """Use this lookout, and note how many keys it watches."""
        self.lookout, self._keys = lookout, keys

    @contextlib.contextmanager
    def listening(self, listener: Callable[[Entry], None]) -> Iterator[None]:
        """Pass each change to ``listener``."""
        self._listeners.append(listener)
        try:
            yield
        finally:
            self._listeners.remove(listener)

    def on_change(self, change: Entry) -> None:
        """Pass a change to all listeners."""
        for listener in self._listeners:
            listener(change)

    async def refresh(self) -> None:
        """Poll everything once, unless ``closely`` is polling already."""
        if self._loops:
            return
        now = self.clock.now()
        await asyncio.gather(self._poll_stores(now), self._poll_regions(now), self._poll_pd(now), self._poll_mode(now))

    @contextlib.asynccontextmanager
    async def closely(self) -> AsyncIterator[None]:
        """Poll quickly. Each kind of request has a task of its own, so that one that hangs delays no other kind."""
        self._users += 1
        try:
            await self.refresh()
            polls = {
                self._count_regions: _COUNT_NS,
                self._poll_regions: _REGIONS_NS,
                self._poll_pd: _SERVERS_NS,
                self._poll_stores: _SERVERS_NS,
                self._poll_mode: _SYNC_NS,
            }
            self._loops = self._loops or [asyncio.create_task(self._repeat(*poll)) for poll in polls.items()]
            yield
        finally:
            self._users -= 1
            if not self._users:
                await self._stop_loops()

    async def _stop_loops(self) -> None:
        loops, self._loops = self._loops, []
        if errors := await cancel_all(loops):
            raise errors[0]

    def regions_led(self) -> Counter[str]:
        """Return how many of the watched regions each store leads."""
        return Counter(region.leader for region in self.regions if region.leader)

    def facts(self, *, is_real: bool) -> dict[str, str]:
        """Describe what PD has shown of the cluster, and the machine, for the page."""
        replicas = sorted({len(region.voters) for region in self.regions})
        facts = {
            "stores": str(len(self.stores.states)) if self.stores else "",
            "replicas": either([str(voters) for voters in replicas]),
            "machine of the harness": _describe_machine() if is_real else "",
        }
        return {name: fact for name, fact in facts.items() if fact}

    def slow_score(self, store: str) -> int:
        """Return a store's slow score; 0 if it is not known."""
        return self.stores.slow_scores.get(store, 0) if self.stores else 0

    async def _repeat(self, poll: Callable[[int], Awaitable[None]], every_ns: int) -> None:
        while True:
            began = self.clock.now()
            await poll(began)
            await self.clock.sleep_until(max(began + every_ns, self.clock.now() + _REGIONS_NS // 2))

    async def _count_regions(self, _: int) -> None:
        self._total = await self.lookout.count_regions() or self._total

    async def _poll_regions(self, began: int) -> None:
        found = await self.lookout.regions() or []
        if [0, *(region.keys.stop for region in found)] != [*(region.keys.start for region in found), self._keys]:
            return
        # A new leader of PD lists regions without their leaders, which says nothing of when those changed.
        is_complete = all(region.leader for region in found)
        before = {region.id: region.leader for region in self.regions}
        found = [region._replace(leader=region.leader or before.get(region.id, "")) for region in found]
        has_moved = _places(found) != _places(self.regions)
        if has_moved:
            self.restless_at = self.clock.now()
        if has_moved or self._total != self._recorded_total:
            of_keys = [region.id for region in found for _ in region.keys]
            leaders = {region.id: region.leader for region in found if region.leader}
            self.on_change(Regions(self.clock.now(), self._answered["regions"], of_keys, leaders, self._total))
            self._recorded_total = self._total
        if is_complete:
            self._answered["regions"] = began
        self.regions = found

    async def _poll_pd(self, began: int) -> None:
        found = await self.lookout.pd_leader()
        self.pd_leader = found or ""
        if found and self.last_pd_leader not in ("", found):
            self.on_change(Event(self.clock.now(), self._answered["pd"], "pd-leader", found))
        self.last_pd_leader = found or self.last_pd_leader
        if found is not None:
            self._answered["pd"] = began

    async def _poll_stores(self, began: int) -> None:
        self.stores = await self.lookout.stores()
        if self.stores and (self.stores.busy or self.evicted):
            self.restless_at = self.clock.now()
        if self.stores is None or (evicted := self.stores.evicted) is None:
            return
        for store in sorted(set(evicted).symmetric_difference(self.evicted)):
            kind = "evicted" if store in evicted else "readmitted"
            self.on_change(Event(self.clock.now(), self._answered["evictions"], kind, store))
        self.evicted = evicted
        self._answered["evictions"] = began

    async def _poll_mode(self, began: int) -> None:
        if self.sync_state or self.on_sync or began >= self._mode_due:
            self._mode_due = began + _MODE_NS
            await self.poll_sync()

    async def poll_sync(self, *, is_last: bool = False) -> None:
        """Ask PD for the state of DR Auto-Sync."""
        async with self._sync_lock:
            began = self.clock.now()
            if (found := await self.lookout.sync_state()) is None:
                return
            state, number = found
            if self.on_sync and state and (is_last or found != (self.sync_state, self._sync_number)):
                self.on_sync(State(self.clock.now(), self._answered["sync"], state, number))
            self.sync_state, self._sync_number, self._answered["sync"] = state, number, began


def _places(regions: list[SeenRegion]) -> list[tuple[int, range, str]]:
    return [(region.id, region.keys, region.leader) for region in regions]


def _describe_machine() -> str:
    room = Memory().shared(with_swap=False)
    memory = f", {size(room.total)} of memory" if room and room.total else ""
    return f"{count(usable_cores(), 'core')}{memory}, {platform.system()} on {platform.machine()}"
