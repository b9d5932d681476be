"""Faults of disks. None is part of ``all``: each node needs a disk of its own for them, and the harness needs root."""

from typing import Final

from quorumquake.harness.config.option_types import whole_number
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.nemesis.effects import Dead, Filled, Slowed, Stalled
from quorumquake.nemesis.fault import Injection, LastingFault, Parameter
from quorumquake.nemesis.found_targets import find_available_targets, find_targets
from quorumquake.nemesis.process_faults import Kill, Pause
from quorumquake.nemesis.situation import Situation, Topology
from quorumquake.nemesis.targets import FaultParams

AFTER_START_MS: Final = (500, 2_000, 4_000, 8_000)  # while a server recovers, and before the kernel writes back
RESERVE_MS: Final = (3_000, 6_000, 12_000)  # TiKV looks at its disk every second, and tells PD every 10 s
IOPS: Final = (5, 10, 20, 50)


class _DiskFault(LastingFault):
    in_all = False
    fits_tidb = False
    recovery_ms = Pause.recovery_ms
    lengths = (25, 40, 35)
    lengths_on_several = (50, 50, 0)


class PowerLoss(_DiskFault):
    """Servers are killed, and their disks lose what was not synced. They start again at the end."""

    kind = "power-loss"
    wording = ("power loss", "power losses")
    needs = ("cut_power",)
    aims_at = (("all", 4), ("stores", 2), ("majority", 2), ("one", 2), ("pd-leader", 2), ("region-leader", 2))
    recovery_ms = Kill.recovery_ms
    real_ms = 15_000
    parameters = (Parameter("after_start_ms", whole_number(0, 30_000)),)

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw the targets, and for half of the faults how soon after a restart the power fails.

        A fault of all nodes has no such restart, because the stores would wait for PD.
        """
        plan = super().draw(stream, topology)
        if plan["on"] != "all" and stream.chance(1, 2):
            plan["after_start_ms"] = stream.choice(AFTER_START_MS)
        return plan

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return a power loss for each target. A server that is down loses its unsynced writes without a restart."""
        targets = find_targets(plan, situation)
        after_ms = plan.get("after_start_ms", 0)
        effects = [
            Dead(node, power_loss=True, after_start_ms=0 if node in situation.down else after_ms) for node in targets
        ]
        return Injection(targets, effects)


class StorePowerLoss(PowerLoss):
    """A power loss that hits only stores, because a PD that does not survive one ends every run."""

    kind = "store-power-loss"
    wording = ("power loss of stores", "power losses of stores")
    aims_at = (("stores", 4), ("majority", 1), ("region-leader", 1))
    needs_roles = ("tikv",)


class DiskStall(_DiskFault):
    """Writes wait, while the server goes on running and answering."""

    kind = "disk-stall"
    wording = ("stalled disk", "stalled disks")
    needs = ("stall_disk",)
    aims_at = (("one", 3), ("minority", 1), ("majority", 1), ("pd-leader", 2), ("region-leader", 4))

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return effects that stall the disks of the targets that are running."""
        targets = find_available_targets(plan, situation, situation.down)
        return Injection(targets, [Stalled(node) for node in targets])


class DiskSlow(_DiskFault):
    """A server may write to its disk only a few times a second."""

    kind = "disk-slow"
    wording = ("slow disk", "slow disks")
    needs = ("slow_disk",)
    aims_at = DiskStall.aims_at
    parameters = (Parameter("iops", whole_number(1, 100), 10, drawn=IOPS),)

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return effects that limit the writes per second of the targets that are running."""
        targets = find_available_targets(plan, situation, situation.down)
        return Injection(targets, [Slowed(node, plan["iops"]) for node in targets])


class DiskFull(_DiskFault):
    """Disks fill into the reserve of their servers, and then to the end."""

    kind = "disk-full"
    wording = ("full disk", "full disks")
    needs = ("fill_disk",)
    aims_at = DiskStall.aims_at
    recovery_ms = Kill.recovery_ms  # the server may end
    real_ms = 15_000
    parameters = (Parameter("reserve_ms", whole_number(0, 30_000), RESERVE_MS[0], drawn=RESERVE_MS),)

    def draw_duration_ns(self, stream: Stream, plan: FaultParams) -> int:
        """Draw how long the disk is completely full, and add the time before that, in which it is nearly full."""
        return plan["reserve_ms"] * MILLISECOND + super().draw_duration_ns(stream, plan)

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return effects that fill the disks of the targets that are running."""
        targets = find_available_targets(plan, situation, situation.down)
        return Injection(targets, [Filled(node, plan["reserve_ms"]) for node in targets])
