"""Fails a run that leaves a store evicted as slow, on a cluster that outlives the run."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator

from quorumquake.cluster.api.evictions import Evictions
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.feature import Feature, StopMode


class EvictionWatch(Feature):
    """Readmits slow stores on a cluster that the harness has created. On another one, it only reports them."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.cluster_choice.real_tikv and not spec.cluster_choice.new_servers

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        run = self.run
        open_lookout = facilities_of(run.cluster).lookout
        if open_lookout is None:  # such a cluster gets no faults of its servers
            yield
            return
        is_ours = self.spec.cluster_choice.owned
        evictions = Evictions(open_lookout, is_ours=is_ours, say=run.watcher.say, must_stop=self._has_ended_early)
        if warning := await evictions.begin():
            run.warn(warning)
        yield
        if error := await evictions.end():
            if any(map(run.is_stopping, (StopMode.WIND_DOWN, StopMode.ABORT))):  # it fails for another reason
                run.warn(error)
            run.stop(StopMode.WIND_DOWN, error)

    def _has_ended_early(self) -> bool:
        return self.run.is_asked_to_stop() or any(map(self.run.is_stopping, StopMode))
