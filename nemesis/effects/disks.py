"""The effects on a node's disk."""

from typing import cast

from quorumquake.cluster.api import Evidence, Faults
from quorumquake.cluster.api.faults import Outages
from quorumquake.nemesis.effects.base import GradedEffect, Stage


class Stalled(GradedEffect, frozen=True):
    """Writes to the node's disk wait; ``with_log``, those to its log too."""

    acts_on = "disk-access"
    stage = Stage.STALLED_DISKS
    makes_node = "gone"
    with_log: bool = False

    @property
    def grade(self) -> int:
        """A stall of the log too is worse."""
        return self.with_log

    async def switch(self, faults: Faults, *, on: bool) -> Evidence:
        """Block the writes, or let them go on."""
        if on and self.with_log:
            return await cast("Outages", faults).stall_disk_and_log(self.node)
        return await faults.stall_disk(self.node, on)


class Slowed(GradedEffect, frozen=True):
    """The node may write to its disk only ``iops`` times a second."""

    acts_on = "disk-speed"
    stage = Stage.DISKS
    makes_node = "weak"
    iops: int

    @property
    def grade(self) -> int:
        """The lower limit is worse."""
        return -self.iops

    async def switch(self, faults: Faults, *, on: bool) -> Evidence:
        """Set the limit, or remove it."""
        return await faults.slow_disk(self.node, self.iops if on else 0)


class Filled(GradedEffect, frozen=True):
    """The node's disk is full, after ``reserve_ms`` with a part of its reserve left."""

    acts_on = "disk-space"
    stage = Stage.DISKS
    makes_node = "weak"
    reserve_ms: int

    async def switch(self, faults: Faults, *, on: bool) -> Evidence:
        """Fill the disk, or free it."""
        return await faults.fill_disk(self.node, on, self.reserve_ms if on else 0)
