"""Outages: one fault stays on one server for longer than the healthy majority may need to serve again.

``outage_schedule.py`` plans them, and ``executor/outage_turn.py`` keeps all other faults away from them.
"""

from abc import abstractmethod
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar, Final, cast

from quorumquake.cluster.api import KEEP_OUTAGES, REPLACE_NODES, Cluster, Cut, Evidence, Faults
from quorumquake.cluster.api.faults import Outages
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.option_types import choice
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.rng import Stream, by_weight
from quorumquake.nemesis.disk_faults import DiskFull, DiskSlow
from quorumquake.nemesis.effects import Dead, Effect, Filled, Paused, Severed, Slowed, Stalled
from quorumquake.nemesis.fault import Change, Injection, LastingFault, Parameter
from quorumquake.nemesis.found_targets import find_targets
from quorumquake.nemesis.process_faults import Kill
from quorumquake.nemesis.situation import PD, TIKV, NotApplicable, Situation, Topology
from quorumquake.nemesis.targets import FaultParams, draw_targets

_SMALLEST_GROUP: Final = 3  # in which one server is a minority
_WEIGHTS: Final = frozendict({TIKV: 2, PD: 1})
_LEADER_CHANCE: Final = (5, 6)


class Outage(LastingFault):
    """The base of all outages. ``roles`` are those that the target can have."""

    in_all = False
    recovery_ms = Kill.recovery_ms
    aims_at = (("region-leader", 1), ("pd-leader", 1))
    most_attempts = 3
    fits_tidb = False
    roles: ClassVar[tuple[str, ...]] = (TIKV, PD)

    def why_not_on(self, role: str, topology: Topology) -> str:
        """Return why a server with this role cannot be the target; empty if it can."""
        if role not in self.roles:
            return f"its target must have the role {' or '.join(self.roles)}"
        if role == PD:
            return "" if len(topology.pds) >= _SMALLEST_GROUP else f"it needs {_SMALLEST_GROUP} members of PD"
        has_majority = min(len(topology.stores), topology.replicas) >= _SMALLEST_GROUP
        return "" if has_majority else f"it needs {_SMALLEST_GROUP} stores and {_SMALLEST_GROUP} replicas"

    def why_impossible(self, topology: Topology) -> str:
        """Return a reason if no server can be the target; otherwise empty."""
        reasons = [self.why_not_on(role, topology) for role in self.roles]
        return reasons[0] if all(reasons) else ""

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw a store or a member of PD, mostly a leader, and the parameters."""
        roles = {role: _WEIGHTS[role] for role in self.roles if not self.why_not_on(role, topology)}
        role = stream.choice(by_weight(roles)) if roles else self.roles[0]
        return self.draw_on(role, stream, topology, leads=stream.chance(*_LEADER_CHANCE))

    def draw_on(self, role: str, stream: Stream, topology: Topology, *, leads: bool) -> FaultParams:
        """Draw a plan for a server with this role: for a leader, or for any."""
        if leads and (role == PD or topology.keys):
            target = draw_targets(stream, topology, (("pd-leader" if role == PD else "region-leader", 1),))
        else:
            target = {"on": "one", "nodes": [stream.choice(topology.roles[role])]}
        return target | self.draw_parameters(stream)

    def complete(self, given: Mapping[str, Any], topology: Topology) -> FaultParams:
        """Make a plan from a scenario's values. Raise a UsageError unless its target is one server, and a minority."""
        plan = super().complete(given, topology)
        if len(plan["nodes"]) != 1:
            raise UsageError('an outage has one target: a node, or a role such as "pd-leader"')
        role = PD if plan["nodes"][0] in topology.pds else TIKV
        aimed_role = PD if plan["on"] == "pd-leader" else TIKV if "key" in plan else role
        if reason := self.why_not_on(aimed_role, topology) or self.why_not_on(role, topology):
            raise UsageError(reason)
        return plan

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Find the target, and return the effect on it."""
        node = find_targets(plan, situation)[0]
        if node in situation.down:
            raise NotApplicable(f"another fault still holds {node} down")
        return Injection([node], [self.effect(node, plan, situation.topology)])

    async def around_injection(self, faults: Faults, targets: Sequence[str], inject: Change) -> Evidence:
        """Keep the harness from restarting a target that ends itself, then inject the outage."""
        facts = await cast("Outages", faults).hold_down(targets[0], on=True)
        evidence = await inject()
        return Evidence(evidence.verified, evidence.measured | facts)

    async def around_undo(self, faults: Faults, targets: Sequence[str], undo: Change) -> Evidence:
        """Undo the outage, and start its target again if that has ended itself."""
        outages = cast("Outages", faults)
        await outages.hold_down(targets[0], on=False)
        evidence = await undo()
        await outages.revive(targets[0])
        return evidence

    @abstractmethod
    def effect(self, node: str, plan: FaultParams, topology: Topology) -> Effect:
        """Return what the outage does to its target."""


class LongKill(Outage):
    """A server stays dead."""

    kind = "outage-kill"
    wording = ("long crash", "long crashes")
    needs = (KEEP_OUTAGES, "kill")
    is_replaced: ClassVar[bool] = False

    def effect(self, node: str, plan: FaultParams, topology: Topology) -> Effect:  # noqa: ARG002
        """Return the effect that kills the server."""
        return Dead(node, replaced=self.is_replaced)


class LongPause(Outage):
    """A server stays frozen."""

    kind = "outage-pause"
    wording = ("long freeze", "long freezes")
    needs = (KEEP_OUTAGES, "pause")

    def effect(self, node: str, plan: FaultParams, topology: Topology) -> Effect:  # noqa: ARG002
        """Return the effect that freezes the server."""
        return Paused(node)


class LongPartition(Outage):
    """A server stays cut off from all other servers, in both directions or in one."""

    kind = "outage-partition"
    wording = ("long network failure", "long network failures")
    needs = (KEEP_OUTAGES, "partition")
    parameters = (Parameter("lost", choice("both", "in", "out"), "both", drawn=("both", "both", "in", "out")),)

    def effect(self, node: str, plan: FaultParams, topology: Topology) -> Effect:
        """Return the effect that cuts the server's links."""
        servers = topology.servers
        if plan["lost"] == "both":
            return Severed(Cut.between([node], servers))
        return Severed(Cut.one_way(servers, [node]) if plan["lost"] == "in" else Cut.one_way([node], servers))


class LongDiskStall(Outage):
    """A server's disk hangs. Its log may hang too, as it does if both share a volume."""

    kind = "outage-disk-stall"
    wording = ("hanging disk", "hanging disks")
    needs = (KEEP_OUTAGES, "stall_disk")
    parameters = (Parameter("log", choice("works", "hangs"), "works", drawn=("works", "hangs")),)

    def effect(self, node: str, plan: FaultParams, topology: Topology) -> Effect:  # noqa: ARG002
        """Return the effect that stalls the disk."""
        return Stalled(node, with_log=plan["log"] == "hangs")


class LongDiskSlow(Outage):
    """A server's disk stays slow."""

    kind = "outage-disk-slow"
    wording = ("crawling disk", "crawling disks")
    needs = (KEEP_OUTAGES, "slow_disk")
    parameters = DiskSlow.parameters

    def effect(self, node: str, plan: FaultParams, topology: Topology) -> Effect:  # noqa: ARG002
        """Return the effect that slows the disk."""
        return Slowed(node, plan["iops"])


class LongDiskFull(Outage):
    """A server's disk stays full."""

    kind = "outage-disk-full"
    wording = ("long lack of disk space", "long lacks of disk space")
    needs = (KEEP_OUTAGES, "fill_disk")
    parameters = DiskFull.parameters

    def effect(self, node: str, plan: FaultParams, topology: Topology) -> Effect:  # noqa: ARG002
        """Return the effect that fills the disk."""
        return Filled(node, plan["reserve_ms"])


class ReplacedStore(LongKill):
    """A store stays dead until PD has replaced its replicas. It returns with its old data."""

    kind = "outage-replace-store"
    wording = ("lost store", "lost stores")
    needs = (KEEP_OUTAGES, "kill", REPLACE_NODES)
    roles = (TIKV,)
    is_replaced = True

    def why_not_on(self, role: str, topology: Topology) -> str:
        """Also return a reason if no store could take the replicas."""
        lack = "" if topology.has_spare_store else f"it needs a spare store: add --kv {topology.replicas + 1}"
        return super().why_not_on(role, topology) or (not topology.has_rules and lack) or topology.why_not_replaced

    def prepare_cluster(self, cluster: Cluster) -> None:
        """Let the cluster shorten the timers after which PD replaces the replicas."""
        if expect := facilities_of(cluster).expect_lost_store:
            expect()


class ReplacedMember(LongKill):
    """A member of PD is killed and removed from the cluster. It returns without data, as a new member."""

    kind = "outage-replace-pd"
    wording = ("replaced member of PD", "replaced members of PD")
    needs = ReplacedStore.needs
    roles = (PD,)
    is_replaced = True
