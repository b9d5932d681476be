"""Records during a run which nodes lead, in ``leaders.jsonl`` next to the history."""

from __future__ import annotations

from quorumquake.harness.core.errors import describe
from quorumquake.harness.core.time import SECOND, Clock
from quorumquake.harness.feature import BackgroundTask, Feature
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.leaders import EVERY_NS, LEADERS, changes


class LeaderWatch(Feature):
    """Polls the leaders once per second and records their changes. It does not affect the history of a simulation.

    If the records have a gap, the results have a warning.
    """

    def join(self) -> bool:
        return self.run.folder is not None

    def background_task(self, clock: Clock, origin_ns: int) -> BackgroundTask:
        assert self.run.folder is not None
        return self._watch(self.run.folder, clock)

    async def _watch(self, folder: RunFolder, clock: Clock) -> None:
        faults = self.run.cluster.faults
        known: dict[str, str] = {}
        failed = False
        while True:
            try:
                await faults.look()
                now = dict(faults.leaders())
                if found := changes(known, now, clock.now()):
                    LEADERS.append(folder, found)
                known = now
            except Exception as error:  # noqa: BLE001 (the run goes on, and the next second may be better)
                if not failed:
                    gap = f"{LEADERS.name} has a gap at {clock.now() / SECOND:.1f} s"
                    self.run.warn(f"{gap}: {describe(error)[0]}")
                failed = True
            await clock.sleep_until(clock.now() + EVERY_NS)
