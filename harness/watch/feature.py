"""Gives a run its ``watch``, records what the servers do, and lets no run leave a store evicted as slow."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections.abc import AsyncIterator

from quorumquake.cluster.api.evictions import Evictions
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.core.time import Clock
from quorumquake.harness.feature import BackgroundTask, Feature, StopMode
from quorumquake.harness.watch.leaders import record_leaders
from quorumquake.harness.watch.watch import ClusterWatch


class Watching(Feature):
    """Sets ``Run.watch`` if the cluster has a lookout. No poll affects the history of a simulation."""

    def join(self) -> bool:
        has_lookout = facilities_of(self.run.cluster).lookout is not None
        self._watch = self.settings.watch = ClusterWatch() if has_lookout else None
        return has_lookout or self.run.folder is not None

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        run, choice = self.run, self.spec.cluster_choice
        async with contextlib.AsyncExitStack() as stack:
            if self._watch and (open_lookout := facilities_of(run.cluster).lookout):
                keys = self.settings.watched_keys or sorted(set(run.workload.keys()))
                self._watch.open(open_lookout(keys), len(keys))
                stack.push_async_callback(self._watch.lookout.close)
                if choice.real_tikv and not choice.new_servers and run.cluster.nodes:
                    await stack.enter_async_context(self._without_evictions(self._watch))
            yield

    @contextlib.asynccontextmanager
    async def _without_evictions(self, watch: ClusterWatch) -> AsyncIterator[None]:
        """Readmit slow stores on a cluster that the harness has created. On another one, only report them."""
        run, is_ours = self.run, self.spec.cluster_choice.owned
        evictions = Evictions(watch.lookout, is_ours=is_ours, say=run.watcher.say, must_stop=self._has_ended_early)
        if warning := await evictions.begin():
            run.warn(warning)
        yield
        if error := await evictions.end():
            if any(map(run.is_stopping, (StopMode.WIND_DOWN, StopMode.ABORT))):  # it fails for another reason
                run.warn(error)
            run.stop(StopMode.WIND_DOWN, error)

    def _has_ended_early(self) -> bool:
        return self.run.is_asked_to_stop() or any(map(self.run.is_stopping, StopMode))

    def background_task(self, clock: Clock, origin_ns: int) -> BackgroundTask | None:
        if self._watch:
            self._watch.clock = clock
        return self._record(clock) if self.run.folder else None

    async def _record(self, clock: Clock) -> None:
        run = self.run
        assert run.folder is not None
        async with asyncio.TaskGroup() as group:
            group.create_task(record_leaders(run.cluster.faults, run.folder, clock, run.warn))
            if self._watch and self.settings.is_timed and not run.cluster.deterministic and sys.platform == "linux":
                group.create_task(self._watch.measure_strain())
