"""The steps of a rolling upgrade: each replaces a node by one of another release, between the faults of a schedule."""

from collections.abc import Callable
from typing import Final

from quorumquake.cluster.api import Evidence, Faults
from quorumquake.cluster.facilities import Upgrades
from quorumquake.harness.core.generators import is_taken, later
from quorumquake.harness.core.interfaces import PENDING, Context, Pending
from quorumquake.harness.core.op import INFO, NEMESIS, UPGRADE, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.executor.executor import RETRY_NS, Executor
from quorumquake.nemesis.executor.policy import POLL_NS
from quorumquake.nemesis.schedule import UpgradePlan
from quorumquake.nemesis.situation import NotApplicable, Topology

STEP_NS: Final = 10 * SECOND  # what a step usually takes; the main phase goes on if it takes longer
BETWEEN_NS: Final = 10 * SECOND  # from the end of a step to the next one: both releases work, and faults are possible
QUIET_NS: Final = 5 * SECOND  # no fault begins so shortly before a step, because the step would end it


class RollingUpgrade:
    """Upgrades the nodes of a cluster one by one.

    Attributes:
        left: the nodes with the old release, in the order of TiKV's documentation: the members of PD first.
        stopped: whether a node did not serve after its upgrade, so that the others keep the old release.
    """

    def __init__(self, topology: Topology, upgrades: Upgrades) -> None:
        self.left = list(topology.servers)
        self.stopped = False
        self._pds = frozenset(topology.pds)
        self._upgrades = upgrades

    @property
    def is_over(self) -> bool:
        """Whether no further node will be upgraded."""
        return self.stopped or not self.left

    def next_node(self, pd_leader: str | None) -> str:
        """Return the next node to upgrade: first the followers of PD, then its leader, then the stores, then TiDB."""
        members = [node for node in self.left if node in self._pds and node != pd_leader]
        return (members or self.left)[0]

    def next_step(self, step_id: int, pd_leader: str | None, old: str, new: str) -> Op:
        """Return the operation that upgrades the next node."""
        return Op(
            -1, 0, NEMESIS, INFO, UPGRADE, {"id": step_id, "node": self.next_node(pd_leader), "from": old, "to": new}
        )

    async def perform(self, node: str, faults: Faults) -> tuple[list[str], Evidence]:
        """Upgrade a node; return it as the target, and the evidence.

        Raises:
            NotApplicable: another node must come first, or the cluster is not ready for the step.
        """
        await faults.look()
        if self.next_node(faults.pd_leader()) != node:
            raise NotApplicable(f"{node} leads PD just now, so another member comes first")
        if reason := await self._upgrades.why_not_now():
            raise NotApplicable(reason)
        return [node], await self._upgrades.upgrade(node)

    def record(self, done: Op) -> bool:
        """Record the completion of a step. Return whether it touched a node; if not, it must be tried again."""
        targets = done.value["targets"]
        self.left = [node for node in self.left if node not in targets]
        self.stopped = bool(targets) and not done.value["evidence"]["verified"]
        return bool(targets)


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
        self, faults: Executor, plan: UpgradePlan, upgrade: RollingUpgrade, pd_leader: Callable[[], str | None]
    ) -> None:
        self._faults = faults
        self._plan = plan
        self._upgrade = upgrade
        self._pd_leader = pd_leader
        self._steps = 0  # the number of finished steps
        self._due = plan.starts[0]
        self._origin: int | None = None
        self._under_way = False

    def next(self, ctx: Context) -> Op | Pending | None:
        """Return the next fault or upgrade step that is due and may begin."""
        if self._origin is None:
            self._origin = ctx.time
        if self._under_way:
            return PENDING
        due = self._origin + self._due
        steps_left = not self._upgrade.is_over
        self._faults.hold(is_held=steps_left and ctx.time >= due - QUIET_NS)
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
        plan = self._plan
        return self._upgrade.next_step(self._steps + 1, self._pd_leader(), plan.old, plan.new).replace(time=now)

    def update(self, op: Op) -> None:
        """When an upgrade step completes, schedule the next step or a retry. Pass other entries to the faults."""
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
