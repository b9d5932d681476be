"""Makes a run a lab: it takes orders, keeps the simulation at the user's speed, and saves its scenario."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final

from msgspec.structs import replace

from quorumquake.cluster.api import Cluster
from quorumquake.harness.config.options import RunOptions, RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.interfaces import Generator, Workload
from quorumquake.harness.core.op import HEAL_ALL, Op
from quorumquake.harness.core.time import SECOND, Clock
from quorumquake.harness.feature import Feature, Phase, ServerNeeds, Stage
from quorumquake.harness.feature.rare_hooks import TakesSignals
from quorumquake.harness.feature.services import AmendsSnapshots
from quorumquake.harness.history.fault_table import OUTAGE
from quorumquake.harness.lab.clerk import Clerk
from quorumquake.harness.lab.desk import DESK, Desk
from quorumquake.harness.lab.guards import Guards
from quorumquake.harness.lab.menu import NO_OUTAGE, needs_of_lab
from quorumquake.harness.records.live import WINDOW_S, Mark, Snapshot
from quorumquake.harness.records.orders import LAB, Note
from quorumquake.harness.system import machine_clock
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.situation import Topology

_SAVE_S: Final = 2.0  # real seconds between two versions of the scenario, of which a killed lab leaves the last
_SLACK_S: Final = 0.1  # the simulation makes up for this much delay, and no more


class Lab(Feature, TakesSignals, AmendsSnapshots):
    """Adds the ordered faults to the main phase, which ends at an order, at Ctrl-C or at the time limit."""

    stage = Stage.MAIN_PHASE  # so that its faults stand where those of its scenario will
    _clerk: Clerk | None = None

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.lab or spec.speed is not None or spec.max_rate is not None

    @staticmethod
    def server_needs(options: RunOptions) -> ServerNeeds:
        return needs_of_lab(options) if options.lab else ServerNeeds()

    def refuse(self, workload: Workload) -> None:
        spec = self.spec
        if not spec.lab:
            raise UsageError(f"--{'speed' if spec.speed else 'max-rate'} is for a lab: use `quorumquake lab`")
        if spec.system_name != "tikv" or spec.cluster_choice.in_kubernetes:
            raise UsageError("a lab needs TiKV without a service above it: simulated, in Docker, or at pd://HOST:PORT")
        if OUTAGE in spec.nemesis:
            raise UsageError(f"--nemesis {OUTAGE}: {NO_OUTAGE}")
        own_phase = {
            "--drill": spec.drill,
            "the workload storm": spec.workload == "storm",
        }
        if other := next((name for name, is_given in own_phase.items() if is_given), None):
            raise UsageError(f"{other} plans its own faults, so it does not work in a lab")

    def wrap_schedule(self, schedule: Schedule, topology: Topology, cluster: Cluster) -> Schedule:
        return replace(schedule, of_orders=topology)

    def join(self) -> bool:
        self._desk = DESK.get() or Desk()
        self._paced = (0, 0.0)  # a time of the history, and when it was due on the monotonic clock
        self._has_signal = False
        return True

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        self._guards = Guards(self.run)
        with self.run.writer(LAB) as writer:
            self._record = writer.add
            try:
                yield
            finally:
                if self._clerk:
                    self._clerk.close()

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        if phase != "main":
            return generator
        self._clerk = Clerk(self.run, self._desk, self._guards, generator, self._record)
        return self._clerk

    async def background_task(self, clock: Clock, origin_ns: int) -> None:
        due = 0.0
        while True:
            if self._clerk and machine_clock.monotonic() >= due:
                with contextlib.suppress(EnvironmentFailure):  # the last version reports it
                    scenario = self._clerk.experiment.scenario(self.spec, self.run.rate.changes, self._clerk.now)
                    await asyncio.to_thread(self.run.save_scenario, *scenario)
                due = machine_clock.monotonic() + _SAVE_S
            await clock.sleep_until(clock.now() + SECOND)

    def observe(self, op: Op) -> None:
        if op.f == HEAL_ALL and self._clerk:  # another feature may have ended the main phase
            self._clerk.close()

    def tick(self, recorded_until: int) -> None:
        if self.spec.speed and self._desk.is_open:
            (before, due), now = self._paced, machine_clock.monotonic()
            due = max(due + (recorded_until - before) / SECOND / self.spec.speed, now - _SLACK_S)
            self._paced = (recorded_until, due)
            if due > now:
                machine_clock.sleep(due - now)

    def take_signal(self) -> bool:
        if self._clerk is None or self._has_signal:
            return False
        self._has_signal = self._clerk.must_end = True
        return True

    def close(self) -> None:
        self._desk.close()
        if clerk := self._clerk:
            with contextlib.suppress(EnvironmentFailure):  # the run writes it again with the verdict
                ended = min(clerk.now, clerk.end)
                self.run.save_scenario(*clerk.experiment.scenario(self.spec, self.run.rate.changes, ended))

    def amend_snapshot(self, snapshot: Snapshot) -> Snapshot:
        if (clerk := self._clerk) is None:
            return snapshot
        ends = {
            number: (clerk.origin + step.fault.stop) / SECOND
            for number, step in clerk.experiment.steps.items()
            if step.has_end and step.fault.duration
        }
        marks = [
            Mark(entry.time / SECOND, "note", entry.text)
            if isinstance(entry, Note)
            else Mark(entry.time / SECOND, "rate", f"rate {entry.rate:g}/s")
            for entry in clerk.entries
            if entry.time / SECOND > snapshot.now - WINDOW_S
        ]
        return replace(
            snapshot,
            limit=(clerk.origin + clerk.end) / SECOND,
            faults=[replace(fault, until=ends.get(fault.id)) for fault in snapshot.faults],
            marks=sorted([*snapshot.marks, *marks], key=lambda mark: mark.time),
        )
