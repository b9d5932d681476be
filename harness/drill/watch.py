"""Watches the cluster and the machine during a drill, and records each change."""

from __future__ import annotations

import platform
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final

from quorumquake.cluster.api.drill import Lookout, SeenRegion, SeenStores
from quorumquake.harness.core.text import count, either, size
from quorumquake.harness.core.time import MILLISECOND, SECOND, Clock
from quorumquake.harness.records.drill.entries import Entry, Event, Regions, Strain
from quorumquake.harness.system.memory import Memory
from quorumquake.harness.system.tuning import usable_cores

_REGIONS_NS: Final = 250 * MILLISECOND
_SERVERS_NS: Final = 500 * MILLISECOND
_COUNT_NS: Final = 30 * SECOND
_STRAIN_NS: Final = 2 * SECOND


class Watch:
    """Polls PD. Each kind of request has a task of its own, so that a request that hangs delays no other kind.

    Attributes:
        regions: the last list that covered all accounts. A region without a known leader keeps its previous leader.
        pd_leader: empty while PD has none, or does not answer.
        last_pd_leader: the last known leader of PD.
        stores: None while PD does not answer.
        evicted: the stores that PD has last listed as slow.
        restless_at: when a leader has last moved, or a store was last unable to take leaders.
    """

    def __init__(self, lookout: Lookout, accounts: int, clock: Clock, record: Callable[[Entry], None]) -> None:
        self._lookout = lookout
        self._accounts = accounts
        self._clock = clock
        self._record = record
        self.regions: list[SeenRegion] = []
        self.pd_leader = ""
        self.stores: SeenStores | None = None
        self.evicted: tuple[str, ...] = ()
        self.restless_at = 0
        self.last_pd_leader = ""
        self._total = self._recorded_total = 0
        self._answered: Counter[str] = Counter()  # when the last successful poll of each kind began

    def loops(self, *, is_real: bool) -> list[Coroutine[Any, Any, None]]:
        """Return the coroutines that watch until they are cancelled."""
        return [
            self._repeat(self._count_regions, _COUNT_NS),
            self._repeat(self._poll_regions, _REGIONS_NS),
            self._repeat(self._poll_pd, _SERVERS_NS),
            self._repeat(self._poll_stores, _SERVERS_NS),
            *([self._measure_strain()] if is_real and platform.system() == "Linux" else []),
        ]

    def regions_led(self) -> Counter[str]:
        """Return how many regions with accounts each store leads."""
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
            began = self._clock.now()
            await poll(began)
            await self._clock.sleep_until(max(began + every_ns, self._clock.now() + _REGIONS_NS // 2))

    async def _count_regions(self, _: int) -> None:
        self._total = await self._lookout.count_regions() or self._total

    async def _poll_regions(self, began: int) -> None:
        found = await self._lookout.regions() or []
        if [0, *(region.keys.stop for region in found)] != [*(region.keys.start for region in found), self._accounts]:
            return
        # A new leader of PD lists regions without their leaders, which says nothing of when those changed.
        is_complete = all(region.leader for region in found)
        before = {region.id: region.leader for region in self.regions}
        found = [region._replace(leader=region.leader or before.get(region.id, "")) for region in found]
        has_moved = _places(found) != _places(self.regions)
        if has_moved:
            self.restless_at = self._clock.now()
        if has_moved or self._total != self._recorded_total:
            of_accounts = [region.id for region in found for _ in region.keys]
            leaders = {region.id: region.leader for region in found if region.leader}
            self._record(Regions(self._clock.now(), self._answered["regions"], of_accounts, leaders, self._total))
            self._recorded_total = self._total
        if is_complete:
            self._answered["regions"] = began
        self.regions = found

    async def _poll_pd(self, began: int) -> None:
        found = await self._lookout.pd_leader()
        self.pd_leader = found or ""
        if found and self.last_pd_leader not in ("", found):
            self._record(Event(self._clock.now(), self._answered["pd"], "pd-leader", found))
        self.last_pd_leader = found or self.last_pd_leader
        if found is not None:
            self._answered["pd"] = began

    async def _poll_stores(self, began: int) -> None:
        self.stores = await self._lookout.stores()
        if self.stores and (self.stores.busy or self.evicted):
            self.restless_at = self._clock.now()
        if self.stores is None or (evicted := self.stores.evicted) is None:
            return
        for store in sorted(set(evicted).symmetric_difference(self.evicted)):
            kind = "evicted" if store in evicted else "readmitted"
            self._record(Event(self._clock.now(), self._answered["evictions"], kind, store))
        self.evicted = evicted
        self._answered["evictions"] = began

    async def _measure_strain(self) -> None:
        before = _read_times()
        while True:
            await self._clock.sleep_until(self._clock.now() + _STRAIN_NS)
            now = _read_times()
            idle, total, own, passed = (new - old for new, old in zip(now, before, strict=True))
            if total > 0:
                self._record(Strain(self._clock.now(), round(idle / total, 3), round(own / passed, 3)))
            before = now


def _places(regions: list[SeenRegion]) -> list[tuple[int, range, str]]:
    return [(region.id, region.keys, region.leader) for region in regions]


def _describe_machine() -> str:
    room = Memory().shared(with_swap=False)
    memory = f", {size(room.total)} of memory" if room and room.total else ""
    return f"{count(usable_cores(), 'core')}{memory}, {platform.system()} on {platform.machine()}"


def _read_times() -> tuple[float, float, float, float]:
    """Return the idle and all CPU time of a Linux machine, this process's CPU time, and the time."""
    import psutil  # noqa: PLC0415 (slow, and `check` imports this module)

    times = psutil.cpu_times()._asdict()
    total = sum(times.values()) - times["guest"] - times["guest_nice"]  # "user" and "nice" include these
    return times["idle"] + times["iowait"], total, time.process_time(), time.monotonic()  # a wait for the disk is idle
