"""Records in ``usage.jsonl`` what the stores use during a run, and what they still hold at its end."""

import asyncio
import contextlib
import math
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable
from typing import Final

from quorumquake.checkers.leaks.checker import judge_leaks, standing_of
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.check.assumptions import first_excess_ns
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.config.capabilities.leaks import LeakOptions
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import QuorumquakeError, UsageError, describe
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.core.op import NEMESIS, SETTLE, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND, Clock
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.feature import CheckCase, Features, Stage, WatchesCluster
from quorumquake.harness.feature.services import NeedsSettling, needs_settling
from quorumquake.harness.history.fault_table import kind_row
from quorumquake.harness.recorded_check import AdvisoryCheck, Weight
from quorumquake.harness.records.leaks import LEAK_CHECKER, REPLICAS, USAGE, Entry, Idle, Reading, beside_tidb
from quorumquake.harness.records.results import Results

_SAMPLE_S: Final = 5.0
_SAMPLES: Final = 1000  # a long run measures less often, and adds about this many samples whenever its length triples
_READ_S: Final = 2.0  # between two readings of a store that still holds something
_LONGEST_BOUND_MS: Final = 120_000  # a run does not wait for a longer one
_PATIENCE: Final = 1.5  # the longest wait, in bounds; a bound restarts when a store releases a part, or regions change


class LeakWatch(AdvisoryCheck, NeedsSettling):
    """Measures the stores, and sets ``Results.leaks``."""

    stage = Stage.WATCH  # other features hold something in a store until they end
    after = (WatchesCluster,)
    record = USAGE
    name = LEAK_CHECKER
    option = "leaks"
    fails_by_default = True

    def __init__(self, features: Features) -> None:
        super().__init__(features)
        self.needs_settling = LeakOptions.read(self.spec).leaks == "fail"

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return not spec.simulated or LeakOptions.read(spec).leaks == "fail"

    def refuse(self, workload: Workload) -> None:
        if LeakOptions.read(self.spec).leaks == "fail" and self.spec.docker is None:
            raise UsageError("--leaks fail needs --cluster docker, which creates the stores for this run")

    # The run.

    def join(self) -> bool:
        holdings = facilities_of(self.run.cluster).holdings
        if holdings is None or self.run.folder is None:
            return False
        self._holdings = holdings
        self._folder = self.run.folder
        self._has_settled = False
        self._has_failed = False
        return True

    def observe(self, op: Op) -> None:
        if op.f == SETTLE and op.process == NEMESIS:
            self._has_settled = op.value.get("unsettled") == []

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        yield
        if needs_settling(self.features) and self._has_settled and not self._has_faults():
            await self._record_safely(self._watch_idle_stores())

    async def background_task(self, clock: Clock, origin_ns: int) -> None:
        self._now = clock.now
        while True:
            await self._record_safely(self._sample())
            await asyncio.sleep(max(_SAMPLE_S, clock.now() / SECOND / _SAMPLES))

    def _has_faults(self, *, of_disks: bool = False) -> bool:
        nemesis = self.run.nemesis
        faults = [*nemesis.in_force(), *nemesis.maybe_in_force()] if nemesis else []
        return any(kind_row(fault.kind).disk or not of_disks for fault in faults)

    async def _record_safely(self, work: AsyncIterator[Iterable[Entry]]) -> None:
        """Append the entries of this work. An error only leaves a gap in the record, and so a holding unjudged."""
        try:
            async for entries in work:
                USAGE.append(self._folder, entries)
        except (QuorumquakeError, OSError) as error:
            if not self._has_failed:
                self.run.warn(f"{USAGE.name} is incomplete: {describe(error)[0]}")
            self._has_failed = True

    async def _sample(self) -> AsyncIterator[Iterable[Entry]]:
        # A disk that hangs would block the harness, and an open folder would keep one from losing its power.
        yield await self._holdings.usage(self._now(), lambda: not self._has_faults(of_disks=True))

    async def _watch_idle_stores(self) -> AsyncIterator[Iterable[Entry]]:
        """Read the stores until each holding is decided. For a sound store, the first reading is usually enough."""
        idle = Idle(self._now(), self._holdings.bounds_ms())
        yield [idle]
        readings: defaultdict[str, list[Reading]] = defaultdict(list)
        awaited = None
        suspects: list[str] = []
        while not self.run.is_asked_to_stop():
            new = await self._holdings.read(self._now(), awaited, suspects)
            new = list(map(beside_tidb, new)) if self.spec.through_tidb else new
            yield new
            for reading in new:
                readings[reading.node].append(reading)
            waited_ms = (self._now() - idle.time) / MILLISECOND
            bounds = {
                name: ms for name, ms in idle.bounds_ms.items() if waited_ms / _PATIENCE < ms <= _LONGEST_BOUND_MS
            }
            undecided = [
                (node, name)
                for node, own in readings.items()
                for name, bound_ms in bounds.items()
                if standing_of(name, own, bound_ms).state == "open"
            ]
            if not undecided:
                break
            if awaited is None:
                self.run.watcher.step("waiting until the stores have given back what they hold")
            awaited = {node for node, _ in undecided}
            suspects = [node for node, name in undecided if name == REPLICAS and waited_ms >= bounds[name]]
            await asyncio.sleep(_READ_S)
        yield await self._holdings.usage(self._now(), lambda: True)

    # The check.

    def advise(self, results: Results, case: CheckCase) -> None:
        if entries := list(USAGE.read(case.folder)):  # damage raises: a lost reading of zero could look like a leak
            results.leaks = judge_leaks(entries)

    def weigh(self, finding: Anomaly, results: Results, case: CheckCase) -> Weight:
        del finding, results
        return Weight(valid=math.isfinite(first_excess_ns(case.history, RowOptions.read(self.spec).drill)))
