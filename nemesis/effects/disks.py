"""The effects on a node's disk."""

from typing import cast

from quorumquake.cluster.api import Evidence, Faults
from quorumquake.cluster.api.faults import Outages
from quorumquake.nemesis.effects.base import GradedEffect, Harm, Stage


class Stalled(GradedEffect, frozen=True):
    """Writes to the node's disk wait; ``with_log``, those to its log too."""

    acts_on = "disk-access"
    stage = Stage.STALLED_DISKS
    with_log: bool = False

    @property
    def grade(self) -> int:
        """A stall of the log too is worse."""
        return self.with_log

    async def apply(self, faults: Faults) -> Evidence:
        """Block the writes."""
        if self.with_log:
            return await cast("Outages", faults).stall_disk_and_log(self.node)
        return await faults.stall_disk(self.node, True)

    async def undo(self, faults: Faults) -> Evidence:
        """Let the writes go on."""
        return await faults.stall_disk(self.node, False)

    @property
    def harm(self) -> Harm:
        """The node is gone."""
        return Harm(gone=[self.node])


class Slowed(GradedEffect, frozen=True):
    """The node may write to its disk only ``iops`` times a second."""

    acts_on = "disk-speed"
    stage = Stage.DISKS
    iops: int

    @property
    def grade(self) -> int:
        """The lower limit is worse."""
        return -self.iops

    async def apply(self, faults: Faults) -> Evidence:
        """Set the limit."""
        return await faults.slow_disk(self.node, self.iops)

    async def undo(self, faults: Faults) -> Evidence:
        """Remove the limit."""
        return await faults.slow_disk(self.node, 0)

    @property
    def harm(self) -> Harm:
        """The node is weak."""
        return Harm(weak=[self.node])


class Filled(GradedEffect, frozen=True):
    """The node's disk is full, after ``reserve_ms`` with a part of its reserve left."""

    acts_on = "disk-space"
    stage = Stage.DISKS
    reserve_ms: int

    async def apply(self, faults: Faults) -> Evidence:
        """Fill the disk."""
        return await faults.fill_disk(self.node, True, self.reserve_ms)

    async def undo(self, faults: Faults) -> Evidence:
        """Free the disk."""
        return await faults.fill_disk(self.node, False, 0)

    @property
    def harm(self) -> Harm:
        """The node is weak."""
        return Harm(weak=[self.node])
