"""A rolling upgrade: its steps are spread over the main phase, and each replaces a node by one of another release."""

from __future__ import annotations

from typing import Final, Protocol

import msgspec

from quorumquake.cluster.api import Evidence, Faults
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.situation import NotApplicable, Topology

UPGRADE: Final = "upgrade"  # the name of the operation
UPGRADE_WORDING: Final = ("upgraded server", "upgraded servers")
STEP_NS: Final = 10 * SECOND  # what a step usually takes; the main phase goes on if it takes longer
BETWEEN_NS: Final = 10 * SECOND  # from the end of a step to the next one: both releases work, and faults are possible
QUIET_NS: Final = 5 * SECOND  # no fault begins so shortly before a step, because the step would end it


class Upgrades(Protocol):
    """What a cluster can do whose nodes can be upgraded."""

    async def obstacle(self) -> str:
        """Return why no server may be stopped now; empty if the cluster is whole."""
        ...

    async def upgrade(self, name: str) -> Evidence:
        """Upgrade a node, and wait until it serves. If it does not, ``why`` in the evidence says so."""
        ...


class UpgradePlan(msgspec.Struct, frozen=True):
    """The steps of an upgrade. Which node comes next is decided when a step begins.

    Attributes:
        old, new: the tags of the images.
        starts: when the steps are due, in nanoseconds since the start of the main phase.
    """

    old: str
    new: str
    starts: tuple[int, ...]

    @staticmethod
    def of(old: str, new: str, topology: Topology, limit_ns: int) -> UpgradePlan:
        """Spread the steps evenly over a main phase of this length.

        Raises:
            UsageError: there is not enough time for them.
        """
        count = len(topology.servers)
        least_s = (count + 1) * (STEP_NS + BETWEEN_NS) // SECOND
        if limit_ns < least_s * SECOND:
            raise UsageError(
                f"--time-limit {limit_ns / SECOND:g}s is too short to upgrade {count} nodes: use at least {least_s}s"
            )
        return UpgradePlan(old, new, tuple(limit_ns * step // (count + 1) for step in range(1, count + 1)))


def describe_step(done: Op) -> str:
    """Say how a step ended; empty if it has not begun, and is tried again."""
    if not done.value["targets"]:
        return ""
    node, new = done.value["node"], done.value["to"]
    if done.error:
        return f"the upgrade stops, and the run goes on with both releases: {node} with {new}: {done.error}"
    measured = done.value["evidence"]["measured"]
    forced = "; it was stopped before all its leaders had moved" if measured.get("leaders_left") else ""
    return f"{node} runs {new}, after {sum(measured['seconds'].values()):.1f} s{forced}"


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
        """Return the next node: PD's leader is the last of its members."""
        members = [node for node in self.left if node in self._pds and node != pd_leader]
        return (members or self.left)[0]

    async def perform(self, node: str, faults: Faults) -> tuple[list[str], Evidence]:
        """Upgrade a node; return it as the target, and the evidence.

        Raises:
            NotApplicable: this is not the moment for it.
        """
        await faults.look()
        if self.next_node(faults.pd_leader()) != node:
            raise NotApplicable(f"{node} leads PD just now, so another member comes first")
        if reason := await self._upgrades.obstacle():
            raise NotApplicable(reason)
        return [node], await self._upgrades.upgrade(node)

    def record(self, done: Op) -> bool:
        """Take note of the completion of a step; return whether the step is over, so that it is not tried again."""
        targets = done.value["targets"]
        self.left = [node for node in self.left if node not in targets]
        self.stopped = bool(targets) and not done.value["evidence"]["verified"]
        return bool(targets)
