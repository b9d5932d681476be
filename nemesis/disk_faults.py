"""Faults of disks. None is part of ``all``: each node needs a disk of its own for them, and the harness needs root."""

from __future__ import annotations

from typing import Final

from quorumquake.harness.config.option_types import whole_number
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.nemesis.effects import Dead, Filled, Slowed, Stalled
from quorumquake.nemesis.fault import Injection, LastingFault, Parameter
from quorumquake.nemesis.process_faults import Kill, Pause
from quorumquake.nemesis.situation import Situation, Topology
from quorumquake.nemesis.targets import AT_ONE_NODE, Plan, find_available_targets, find_targets

AFTER_START_MS: Final = (500, 2_000, 4_000, 8_000)  # while a server recovers, and before the kernel writes back
RESERVE_MS: Final = (3_000, 6_000, 12_000)  # TiKV looks at its disk every second, and tells PD every 10 s
IOPS: Final = (5, 10, 20, 50)


class _DiskFault(LastingFault):
    in_all = False
    recovery_ms = Pause.recovery_ms

    def duration_percentages(self, plan: Plan) -> tuple[int, int, int]:
        """Without a majority nothing happens, so the faults of several servers are shorter."""
        return (25, 40, 35) if plan["on"] in AT_ONE_NODE else (50, 50, 0)


class PowerLoss(_DiskFault):
    """Servers are killed, and their disks lose what was not synced. They start again at the end."""

    kind = "power-loss"
    wording = ("power loss", "power losses")
    needs = ("cut_power",)
    aims_at = (("all", 4), ("stores", 2), ("majority", 2), ("one", 2), ("pd-leader", 2), ("region-leader", 2))
    recovery_ms = Kill.recovery_ms
    real_ms = 15_000
    parameters = (Parameter("after_start_ms", whole_number(0, 30_000)),)

    def draw(self, stream: Stream, topology: Topology) -> Plan:
        """Half the faults hit servers that have just started. Those of all nodes do not: stores would wait for PD."""
        plan = super().draw(stream, topology)
        if plan["on"] != "all" and stream.chance(1, 2):
            plan["after_start_ms"] = stream.choice(AFTER_START_MS)
        return plan

    def resolve(self, plan: Plan, situation: Situation) -> Injection:
        """A server that is down has unsynced writes, too. It is not started for this."""
        targets, after_ms = find_targets(plan, situation), plan.get("after_start_ms", 0)
        effects = [
            Dead(node, power_loss=True, after_start_ms=0 if node in situation.down else after_ms) for node in targets
        ]
        return Injection(targets, effects)


class StorePowerLoss(PowerLoss):
    """The same for stores alone, because a PD that does not survive it ends every run."""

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

    def resolve(self, plan: Plan, situation: Situation) -> Injection:
        """Aim at servers that run."""
        targets = find_available_targets(plan, situation, situation.down)
        return Injection(targets, [Stalled(node) for node in targets])


class DiskSlow(_DiskFault):
    """A server may write to its disk only a few times a second."""

    kind = "disk-slow"
    wording = ("slow disk", "slow disks")
    needs = ("slow_disk",)
    aims_at = DiskStall.aims_at
    parameters = (Parameter("iops", whole_number(1, 100), 10),)

    def draw(self, stream: Stream, topology: Topology) -> Plan:
        """Draw the targets and the limit."""
        return {**super().draw(stream, topology), "iops": stream.choice(IOPS)}

    def resolve(self, plan: Plan, situation: Situation) -> Injection:
        """Aim at servers that run."""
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
    parameters = (Parameter("reserve_ms", whole_number(0, 30_000), RESERVE_MS[0]),)

    def draw(self, stream: Stream, topology: Topology) -> Plan:
        """Draw the targets, and for how long a part of the reserve is left."""
        return {**super().draw(stream, topology), "reserve_ms": stream.choice(RESERVE_MS)}

    def draw_duration_ns(self, stream: Stream, plan: Plan) -> int:
        """The time in the reserve comes on top."""
        return plan["reserve_ms"] * MILLISECOND + super().draw_duration_ns(stream, plan)

    def resolve(self, plan: Plan, situation: Situation) -> Injection:
        """Aim at servers that run."""
        targets = find_available_targets(plan, situation, situation.down)
        return Injection(targets, [Filled(node, plan["reserve_ms"]) for node in targets])
