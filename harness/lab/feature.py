"""Makes a run a lab: it takes orders, keeps the simulation at the user's speed, and saves its scenario."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final

from msgspec.structs import replace

from quorumquake.cluster.api import Cluster
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.config.capabilities.lab import LabOptions
from quorumquake.harness.config.options import RunOptions, RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.interfaces import Generator, Workload
from quorumquake.harness.core.op import HEAL_ALL, Op
from quorumquake.harness.core.time import SECOND, Clock
from quorumquake.harness.feature import Feature, Phase, ServerNeeds, Stage
from quorumquake.harness.feature.rare_hooks import TakesSignals
from quorumquake.harness.feature.services import AmendsSnapshots
from quorumquake.harness.history.fault_table import OUTAGE
from quorumquake.harness.lab.generator import LabGenerator
from quorumquake.harness.lab.guards import Guards
from quorumquake.harness.lab.menu import NO_OUTAGE, needs_of_lab
from quorumquake.harness.lab.order_queue import ORDER_QUEUE, OrderQueue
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
    _generator: LabGenerator | None = None

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        own = LabOptions.read(spec)
        return own.lab or own.speed is not None or own.max_rate is not None

    @staticmethod
    def server_needs(options: RunOptions) -> ServerNeeds:
        return needs_of_lab(options) if LabOptions.read(options).lab else ServerNeeds()

    def refuse(self, workload: Workload) -> None:
        spec = self.spec
        if not (own := LabOptions.read(spec)).lab:
            raise UsageError(f"--{'speed' if own.speed else 'max-rate'} is for a lab: use `quorumquake lab`")
        if spec.system_name != "tikv" or spec.cluster_choice.in_kubernetes:
            raise UsageError("a lab needs TiKV without a service above it: simulated, in Docker, or at pd://HOST:PORT")
        if OUTAGE in spec.nemesis:
            raise UsageError(f"--nemesis {OUTAGE}: {NO_OUTAGE}")
        own_phase = {
            "--drill": RowOptions.read(spec).drill,
            "the workload storm": spec.workload == "storm",
        }
        if other := next((name for name, is_given in own_phase.items() if is_given), None):
            raise UsageError(f"{other} plans its own faults, so it does not work in a lab")

    def wrap_schedule(self, schedule: Schedule, topology: Topology, cluster: Cluster) -> Schedule:
        return replace(schedule, topology_for_added=topology)

    def join(self) -> bool:
        self._queue = ORDER_QUEUE.get() or OrderQueue()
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
                if self._generator:
                    self._generator.close()

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        if phase != "main":
            return generator
        self._generator = LabGenerator(self.run, self._queue, self._guards, generator, self._record)
        return self._generator

    async def background_task(self, clock: Clock, origin_ns: int) -> None:
        due = 0.0
        while True:
            if (generator := self._generator) and machine_clock.monotonic() >= due:
                with contextlib.suppress(EnvironmentFailure):  # the last version reports it
                    scenario = generator.experiment.scenario(self.spec, self.run.rate.changes, generator.now)
                    await asyncio.to_thread(self.run.save_scenario, *scenario)
                due = machine_clock.monotonic() + _SAVE_S
            await clock.sleep_until(clock.now() + SECOND)

    def observe(self, op: Op) -> None:
        if op.f == HEAL_ALL and self._generator:  # another feature may have ended the main phase
            self._generator.close()

    def tick(self, recorded_until: int) -> None:
        if (speed := LabOptions.read(self.spec).speed) and self._queue.is_open:
            (before, due), now = self._paced, machine_clock.monotonic()
            due = max(due + (recorded_until - before) / SECOND / speed, now - _SLACK_S)
            self._paced = (recorded_until, due)
            if due > now:
                machine_clock.sleep(due - now)

    def take_signal(self) -> bool:
        if self._generator is None or self._has_signal:
            return False
        self._has_signal = self._generator.must_end = True
        return True

    def close(self) -> None:
        self._queue.close()
        if generator := self._generator:
            with contextlib.suppress(EnvironmentFailure):  # the run writes it again with the verdict
                ended = min(generator.now, generator.end)
                self.run.save_scenario(*generator.experiment.scenario(self.spec, self.run.rate.changes, ended))

    def amend_snapshot(self, snapshot: Snapshot) -> Snapshot:
        snapshot = replace(snapshot, speed=snapshot.speed or LabOptions.read(self.spec).speed)
        if (generator := self._generator) is None:
            return snapshot
        stops = generator.experiment.planned_stops()
        ends = {number: (generator.origin + stop) / SECOND for number, stop in stops.items()}
        marks = [
            Mark(entry.time / SECOND, "note", entry.text)
            if isinstance(entry, Note)
            else Mark(entry.time / SECOND, "rate", f"rate {entry.rate:g}/s")
            for entry in generator.entries
            if entry.time / SECOND > snapshot.now - WINDOW_S
        ]
        return replace(
            snapshot,
            limit=(generator.origin + generator.end) / SECOND,
            faults=[replace(fault, until=ends.get(fault.id)) for fault in snapshot.faults],
            marks=sorted([*snapshot.marks, *marks], key=lambda mark: mark.time),
        )
