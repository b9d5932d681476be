"""A store or a member of PD is slow: each of its syncs takes longer, or it gets little CPU time."""

from typing import Final, cast

from quorumquake.cluster.api import Evidence, Faults
from quorumquake.cluster.api.slow_stores import DELAY_SYNCS, LIMIT_CPU, CpuShares, Syncs
from quorumquake.harness.config.option_types import whole_number
from quorumquake.nemesis.effects import Stage
from quorumquake.nemesis.effects.base import GradedEffect
from quorumquake.nemesis.fault import Fault, Injection, Parameter
from quorumquake.nemesis.found_targets import find_available_targets
from quorumquake.nemesis.situation import Situation, Topology
from quorumquake.nemesis.store_fault import StoreFault
from quorumquake.nemesis.targets import FaultParams

DELAY_MS: Final = (2, 5, 10, 20, 50)
PERCENT: Final = (2, 5, 10)  # of one core


class _SlowStoreEffect(GradedEffect, frozen=True):
    stage = Stage.DISKS  # before the processes, which a limit on the CPU would keep from stopping in time
    makes_node = "weak"
    has_own_lock = True  # the effect follows a server that restarts


class SyncsDelayed(_SlowStoreEffect, frozen=True):
    """Each sync of the node takes ``delay_ms`` longer."""

    acts_on = "syncs"
    delay_ms: int

    @property
    def grade(self) -> int:
        """The longer delay is worse."""
        return self.delay_ms

    async def switch(self, faults: Faults, *, on: bool) -> Evidence:
        """Delay the syncs, or remove the delay."""
        return await cast("Syncs", faults).delay_syncs(self.node, self.delay_ms if on else 0)


class Starved(_SlowStoreEffect, frozen=True):
    """The node gets only ``percent`` of one core."""

    acts_on = "cpu"
    percent: int

    @property
    def grade(self) -> int:
        """The smaller share is worse."""
        return -self.percent

    async def switch(self, faults: Faults, *, on: bool) -> Evidence:
        """Set the limit, or remove it."""
        return await cast("CpuShares", faults).limit_cpu(self.node, self.percent if on else 0)


class _SlowServer(StoreFault):
    """A fault that is drawn for stores, but that a scenario may also aim at members of PD."""

    aims_at = (("region-leader", 2), ("one", 1))

    def target_roles(self, topology: Topology) -> list[str]:
        """Return all roles that can have the fault."""
        return Fault.target_roles(self, topology)

    def running_targets(self, plan: FaultParams, situation: Situation) -> list[str]:
        """Return the running targets, as ``find_available_targets`` does. PD never stands in for a store."""
        if set(plan["nodes"]).isdisjoint((*situation.topology.pds, *situation.topology.tidbs)):
            return self.running_stores(plan, situation)
        return find_available_targets(plan, situation, situation.down)


class DiskLatency(_SlowServer):
    """Each sync of a server takes longer."""

    kind = "disk-latency"
    wording = ("period of slow syncs", "periods of slow syncs")
    needs = (DELAY_SYNCS,)
    fits_tidb = False
    parameters = (Parameter("delay_ms", whole_number(1, 10_000), 10, drawn=DELAY_MS),)

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return an effect for each target that runs."""
        targets = self.running_targets(plan, situation)
        return Injection(targets, [SyncsDelayed(node, plan["delay_ms"]) for node in targets])


class CpuStarve(_SlowServer):
    """A server gets only a small share of one core."""

    kind = "cpu-starve"
    wording = ("period without enough CPU", "periods without enough CPU")
    needs = (LIMIT_CPU,)
    slows = True
    parameters = (Parameter("percent", whole_number(1, 100), 5, drawn=PERCENT),)

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return an effect for each target that runs."""
        targets = self.running_targets(plan, situation)
        return Injection(targets, [Starved(node, plan["percent"]) for node in targets])
