"""Follows the faults of a lab in groups, each until the cluster has recovered as it must in a drill."""

import asyncio
from collections.abc import Callable, Sequence
from typing import NoReturn

from msgspec.structs import replace

from quorumquake.checkers.lab.costs import fault_id
from quorumquake.cluster.api.drill import Watch
from quorumquake.harness.core.op import HEAL_ALL, Op
from quorumquake.harness.core.time import Clock
from quorumquake.harness.drill.recovery import Recovery, servers_hit
from quorumquake.harness.drill.service import WINDOW_NS, ServiceLevel
from quorumquake.harness.feature import Run
from quorumquake.harness.history.faults import InjectedFault, read_faults
from quorumquake.harness.records.costs import Group, group_name
from quorumquake.harness.records.drill.entries import Ended, Forced
from quorumquake.nemesis.situation import Topology


class Groups:
    """Forms the groups, and records each at every step. It only looks, and changes nothing in the cluster.

    Attributes:
        all: in the order of time; only the last one can be open.
    """

    def __init__(self, run: Run, service: ServiceLevel, record: Callable[[Group], None]) -> None:
        self.all: list[Group] = []
        self._run = run
        self._service = service
        self._record = record
        self._topology = Topology.of(run.cluster.nodes, (), ())
        self._ops: list[Op] = []  # of the open group
        self._has_changed = asyncio.Event()

    @property
    def open(self) -> Group | None:
        """The group from which the cluster has yet to recover."""
        return self.all[-1] if self.all and not self.all[-1].is_over else None

    def observe(self, op: Op) -> None:
        """Take an entry of the nemesis."""
        found = fault_id(op)
        if found is not None and not self.open:
            self.all.append(Group(op.time, [], Ended(op.time, group_name(found))))
            self._ops = []
        if (group := self.open) and (found is not None or op.f == HEAL_ALL):
            if found is not None and found not in group.faults:
                self.all[-1] = replace(group, faults=[*group.faults, found])
            self._ops.append(op)
            self._has_changed.set()

    async def follow(self, clock: Clock, watch: Watch) -> NoReturn:
        """Run until cancelled. ``watch`` must be polling."""
        self._clock = clock
        self._recovery = Recovery(self._run, clock, watch, self._service)
        await self._recovery.note_usual()
        while True:
            await self._has_changed.wait()
            async with self._recovery.forced_times() as forced:
                while self.open:
                    await self._until_next_step(forced)

    async def _until_next_step(self, forced_so_far: Sequence[Forced]) -> None:
        """Wait until the nemesis acts again, or until the cluster has recovered."""
        self._has_changed.clear()
        faults = read_faults(self._ops, self._clock.now())
        last = max(fault.end_ns for fault in faults)
        forced = [span._replace(until=min(span.until, last)) for span in forced_so_far if span.since < last]
        self._note(Ended(self._clock.now(), self.all[-1].ended.failure, forced=forced))
        async with asyncio.TaskGroup() as tasks:
            is_repaired = all(fault.healed for fault in faults)
            recovering = tasks.create_task(self._recover(faults, forced)) if is_repaired else None
            await self._has_changed.wait()
            if recovering:
                recovering.cancel()
        if not self.open:
            self._has_changed.clear()

    async def _recover(self, faults: Sequence[InjectedFault], forced: list[Forced]) -> None:
        clock, last = self._clock, max(faults, key=lambda fault: fault.end_ns)
        nodes = (node for fault in faults for node in fault.targets)
        hit = servers_hit(nodes, (fault.plan for fault in faults), self._topology.servers)
        repair = (last.removal_ns or last.end_ns, last.end_ns)
        # As after the last row of a drill, PD may keep a store evicted.
        ended = await self._recovery.after(self.all[-1].ended.failure, hit, repair, is_last=True)
        if forced:  # the rare reads have yet to prove that all regions are back
            await clock.sleep_until(clock.now() + WINDOW_NS)
        if not self._has_changed.is_set():
            self._note(replace(ended, time=clock.now(), forced=forced), is_over=True)
            self._has_changed.set()

    def _note(self, ended: Ended, *, is_over: bool = False) -> None:
        self.all[-1] = replace(self.all[-1], ended=ended, is_over=is_over)
        self._record(self.all[-1])
