"""Emits the steps of a rolling upgrade between the faults of a schedule."""

from __future__ import annotations

from collections.abc import Callable

from quorumquake.harness.core.generators import is_taken, later
from quorumquake.harness.core.interfaces import PENDING, Context, Pending
from quorumquake.harness.core.op import INFO, NEMESIS, Op
from quorumquake.nemesis.schedule_generator import POLL_NS, RETRY_NS, ScheduleGenerator
from quorumquake.nemesis.upgrade import BETWEEN_NS, QUIET_NS, UPGRADE, RollingUpgrade, UpgradePlan


class UpgradeGenerator:
    """Emits the operations of a schedule and the steps of an upgrade (a ``harness.core.interfaces.Generator``).

    Shortly before a step is due, no further fault starts. When it is due, all faults end, and then the step begins. If
    the cluster is not whole by then, the step is tried again.

    Args:
        faults: emits the faults.
        plan: the steps.
        upgrade: its state.
        pd_leader: returns PD's leader.
    """

    def __init__(
        self, faults: ScheduleGenerator, plan: UpgradePlan, upgrade: RollingUpgrade, pd_leader: Callable[[], str | None]
    ) -> None:
        self._faults = faults
        self._plan = plan
        self._upgrade = upgrade
        self._pd_leader = pd_leader
        self._steps = 0  # that are over
        self._due = plan.starts[0]
        self._origin: int | None = None
        self._under_way = False

    def next(self, ctx: Context) -> Op | Pending | None:
        """The next operation that is due and may begin."""
        if self._origin is None:
            self._origin = ctx.time
        if self._under_way:
            return PENDING
        due = self._origin + self._due
        steps_left = not self._upgrade.is_over
        self._faults.held = steps_left and ctx.time >= due - QUIET_NS
        if steps_left and ctx.time >= due:
            self._faults.end_all()
            if self._faults.is_quiet and any(isinstance(thread, str) for thread in ctx.free):
                self._under_way = True
                return self._step(ctx.time)
        answer = self._faults.next(ctx)
        if is_taken(answer, ctx) or not steps_left:
            return answer
        wake = max(due, ctx.time + POLL_NS)
        return later(ctx, min(wake, answer.time) if isinstance(answer, Op) else wake)

    def _step(self, now: int) -> Op:
        plan, node = self._plan, self._upgrade.next_node(self._pd_leader())
        value = {"id": self._steps + 1, "node": node, "from": plan.old, "to": plan.new}
        return Op(-1, now, NEMESIS, INFO, UPGRADE, value)

    def update(self, op: Op) -> None:
        """Receive the operations of the clients, and the results of our own."""
        if op.process != NEMESIS or op.f != UPGRADE:
            self._faults.update(op)
            return
        if "evidence" not in op.value:  # it is the invocation
            return
        self._under_way = False
        now = op.time - (self._origin or 0)
        if not self._upgrade.record(op):
            self._due = now + RETRY_NS
            return
        self._steps += 1
        planned = self._plan.starts[self._steps] if self._steps < len(self._plan.starts) else 0
        self._due = max(planned, now + BETWEEN_NS)
        self._faults.disturb(now)
