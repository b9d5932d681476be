"""Gives a run its ``watch``, records what the servers do, and lets no run leave a store evicted as slow."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Final

from quorumquake.cluster.api.evictions import Evictions
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.capabilities.live import LiveOptions
from quorumquake.harness.core.errors import describe
from quorumquake.harness.core.time import SECOND, Clock
from quorumquake.harness.feature import BackgroundTask, Feature, Stage, StopMode, WatchesCluster
from quorumquake.harness.feature.services import FollowsSamples, watched_keys
from quorumquake.harness.records.borders import Borders
from quorumquake.harness.records.series import SERIES, Sample
from quorumquake.harness.watch.beginning import warnings_at_start
from quorumquake.harness.watch.leaders import record_leaders
from quorumquake.harness.watch.watch import ClusterWatch
lazy from quorumquake.harness.watch.sampler import Sampler

_LIVE_NS: Final = SECOND // 2  # between two looks at a simulated cluster


class Watching(Feature, WatchesCluster):
    """Provides ``Run.watch`` if the cluster has a lookout. No poll affects the history of a simulation."""

    stage = Stage.WATCH

    def join(self) -> bool:
        has_lookout = facilities_of(self.run.cluster).lookout is not None
        self._watch = self.watch = ClusterWatch() if has_lookout else None
        self._live_watch: ClusterWatch | None = None
        if self._watch and LiveOptions.read(self.spec).live:
            # In a simulation, further polls of the same watch would move the moments at which steps see a state.
            is_apart = self.run.cluster.deterministic
            self._live_watch = self.live_watch = ClusterWatch() if is_apart else self._watch
        return has_lookout or self.run.folder is not None

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        run, choice = self.run, self.spec.cluster_choice
        async with contextlib.AsyncExitStack() as stack:
            if self._watch and (open_lookout := facilities_of(run.cluster).lookout):
                keys = watched_keys(run)
                self._watch.open(open_lookout(keys), len(keys))
                stack.push_async_callback(self._watch.lookout.close)
                if self._live_watch and self._live_watch is not self._watch:
                    self._live_watch.open(open_lookout(keys), len(keys))
                if choice.real_tikv and not choice.new_servers:
                    if run.cluster.nodes:  # otherwise the run injects no fault into a server
                        await stack.enter_async_context(self._without_evictions(self._watch))
                    await self._warn_of_earlier_damage(self._watch)
            yield

    async def _warn_of_earlier_damage(self, watch: ClusterWatch) -> None:
        run = self.run
        known = run.cluster.describe().get("start_warnings", ())  # these reach the results with the description
        found = await warnings_at_start(watch.lookout, with_balance=not known)
        for warning in found:
            run.warn(warning)
        for warning in (*known, *found):
            run.watcher.say(warning)

    @contextlib.asynccontextmanager
    async def _without_evictions(self, watch: ClusterWatch) -> AsyncIterator[None]:
        """Readmit slow stores on a cluster that the harness has created. On another one, only report them."""
        run, is_ours = self.run, self.spec.cluster_choice.owned
        evictions = Evictions(watch.lookout, is_ours=is_ours, say=run.watcher.say, must_stop=self._has_ended_early)
        await evictions.begin()
        yield
        if error := await evictions.end():
            if any(map(run.is_stopping, (StopMode.WIND_DOWN, StopMode.ABORT))):  # it fails for another reason
                run.warn(error)
            run.stop(StopMode.WIND_DOWN, error)

    def _has_ended_early(self) -> bool:
        return self.run.is_asked_to_stop() or any(map(self.run.is_stopping, StopMode))

    def background_task(self, clock: Clock, origin_ns: int) -> BackgroundTask | None:
        for watch in filter(None, (self._watch, self._live_watch)):
            watch.clock = clock
        return self._record(clock) if self.run.folder else None

    async def _record(self, clock: Clock) -> None:
        run = self.run
        assert run.folder is not None
        borders = Borders(run.workload) if self._watch else None
        async with asyncio.TaskGroup() as group:
            group.create_task(record_leaders(run.cluster.faults, run.folder, clock, run.warn, borders))
            if self._live_watch:
                group.create_task(self._keep_fresh(self._live_watch, clock))
            if self._watch and not run.cluster.deterministic:
                sampler = Sampler(self._watch, run.cluster, self._add_sample)
                for follow in (sampler.follow, sampler.follow_machine, sampler.follow_remote_servers):
                    group.create_task(self._warn_of_failure(follow, clock))

    async def _keep_fresh(self, watch: ClusterWatch, clock: Clock) -> None:
        with contextlib.suppress(Exception):  # the live page then shows the age of its values
            async with watch.closely() if watch is self._watch else contextlib.nullcontext():
                while True:
                    await watch.refresh()  # a simulation polls only here, because fast polling would slow it
                    await clock.sleep_until(clock.now() + _LIVE_NS)

    def _add_sample(self, sample: Sample) -> None:
        assert self.run.folder is not None
        for feature in self.run.joined(FollowsSamples):
            feature.on_sample(sample)
        SERIES.append(self.run.folder, [sample])

    async def _warn_of_failure(self, follow: Callable[[], Awaitable[None]], clock: Clock) -> None:
        try:
            await follow()
        except Exception as error:  # noqa: BLE001 (no verdict needs the series)
            self.run.warn(f"{SERIES.name} is incomplete from {clock.now() / SECOND:.0f} s on: {describe(error)[0]}")
