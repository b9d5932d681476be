"""A store is slow, but goes on serving: each of its syncs takes longer, or it gets little CPU time."""

from __future__ import annotations

from typing import Final, cast

from quorumquake.cluster.api import Evidence, Faults
from quorumquake.cluster.api.slow_stores import DELAY_SYNCS, LIMIT_CPU, CpuShares, Syncs
from quorumquake.harness.config.option_types import whole_number
from quorumquake.harness.core.rng import Stream
from quorumquake.nemesis.effects import Harm, NodeEffect, Resource, Stage
from quorumquake.nemesis.fault import Injection, Parameter
from quorumquake.nemesis.situation import Situation, Topology
from quorumquake.nemesis.store_fault import StoreFault
from quorumquake.nemesis.targets import FaultParams

DELAY_MS: Final = (2, 5, 10, 20, 50)
PERCENT: Final = (2, 5, 10)  # of one core


class _SlowStoreEffect(NodeEffect, frozen=True):
    stage = Stage.DISKS  # before the processes, which a limit on the CPU would keep from stopping in time

    @property
    def harm(self) -> Harm:
        """The node is weak."""
        return Harm(weak=[self.node])

    @property
    def lock_name(self) -> Resource:
        """Only this resource: the effect follows a server that restarts."""
        return self.resource


class SyncsDelayed(_SlowStoreEffect, frozen=True):
    """Each sync of the node takes ``delay_ms`` longer."""

    acts_on = "syncs"
    delay_ms: int

    async def apply(self, faults: Faults) -> Evidence:
        """Delay the syncs."""
        return await cast("Syncs", faults).delay_syncs(self.node, self.delay_ms)

    async def undo(self, faults: Faults) -> Evidence:
        """Remove the delay."""
        return await cast("Syncs", faults).delay_syncs(self.node, 0)


class Starved(_SlowStoreEffect, frozen=True):
    """The node gets only ``percent`` of one core."""

    acts_on = "cpu"
    percent: int

    async def apply(self, faults: Faults) -> Evidence:
        """Set the limit."""
        return await cast("CpuShares", faults).limit_cpu(self.node, self.percent)

    async def undo(self, faults: Faults) -> Evidence:
        """Remove the limit."""
        return await cast("CpuShares", faults).limit_cpu(self.node, 0)


class DiskLatency(StoreFault):
    """Each sync of a store takes some milliseconds longer."""

    kind = "disk-latency"
    wording = ("period of slow syncs", "periods of slow syncs")
    needs = (DELAY_SYNCS,)
    aims_at = (("region-leader", 2), ("one", 1))
    parameters = (Parameter("delay_ms", whole_number(1, 1_000), 10),)

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw the target store and the delay."""
        return {**super().draw(stream, topology), "delay_ms": stream.choice(DELAY_MS)}

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return an effect for each target store that runs."""
        targets = self.running_stores(plan, situation)
        return Injection(targets, [SyncsDelayed(node, plan["delay_ms"]) for node in targets])


class CpuStarve(StoreFault):
    """A store gets only a small share of one core."""

    kind = "cpu-starve"
    wording = ("period without enough CPU", "periods without enough CPU")
    needs = (LIMIT_CPU,)
    aims_at = DiskLatency.aims_at
    slows = True
    parameters = (Parameter("percent", whole_number(1, 100), 5),)

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw the target store and its share."""
        return {**super().draw(stream, topology), "percent": stream.choice(PERCENT)}

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return an effect for each target store that runs."""
        targets = self.running_stores(plan, situation)
        return Injection(targets, [Starved(node, plan["percent"]) for node in targets])
