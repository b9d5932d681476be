"""Which faults a cluster in Docker supports, and why it lacks the others."""

import contextlib
from collections.abc import AsyncIterator, Mapping
from functools import cached_property
from typing import Self

from quorumquake.cluster.api import (
    CHANGE_SCHEMAS,
    PLACE_REPLICAS,
    READ_TABLES,
    READ_WEAKLY,
    RELAY_RAFT,
    Capability,
    CombinedFaults,
    Node,
)
from quorumquake.cluster.api.inside_stores import DAMAGE_FILES
from quorumquake.cluster.api.zones import Zones
from quorumquake.cluster.hosts.clocks import TRUE_MS, ServerClocks
from quorumquake.cluster.hosts.disks import ServerDisks, disk_capabilities
from quorumquake.cluster.hosts.docker import locality, remote
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.trials import tracer_for
from quorumquake.cluster.hosts.slow_servers import SlowServers
from quorumquake.cluster.hosts.threads import ServerThreads
from quorumquake.cluster.linux.delays import Delays
from quorumquake.cluster.linux.loop_disk import why_no_disks
from quorumquake.cluster.tidb.owner import TidbOwners
from quorumquake.cluster.tikv.client_links import THROUGH_TIDB
from quorumquake.cluster.tikv.clients import library
from quorumquake.cluster.tikv.faults.damaged_stores import DamagedStores
from quorumquake.cluster.tikv.faults.failpoints import StoreFailpoints
from quorumquake.cluster.tikv.faults.handovers import Handovers
from quorumquake.cluster.tikv.faults.live_settings import StoreSettings
from quorumquake.cluster.tikv.faults.membership import StoreMembership
from quorumquake.cluster.tikv.faults.outages import TikvOutages
from quorumquake.cluster.tikv.faults.region_orders import PdOrders
from quorumquake.cluster.tikv.pd.labels import in_zones_of
from quorumquake.cluster.tikv.settings.leases import why_no_drift
from quorumquake.cluster.tikv.setup.layout import CONFIG, ClusterLayout
from quorumquake.cluster.tikv.setup.spare_stores import PINNED, why_irreplaceable, why_no_placement
from quorumquake.cluster.tikv.upgrade import NodeUpgrades
from quorumquake.cluster.tikv.zones import ZonedCluster
from quorumquake.cluster.tikv_in_docker.containers import ContainerCluster, Origin
from quorumquake.harness.config.library_facts import Library
from quorumquake.harness.config.roles import ROLES
from quorumquake.harness.config.toml_file import parse_toml
from quorumquake.harness.core.errors import QuorumquakeError, UsageError
lazy from quorumquake.cluster.tidb.upgrade import UpgradesWithTidb


class ClusterWithAbilities(ContainerCluster):
    """Adds the faults of clocks, disks and stores, zones and upgrades. The arguments are those of ``DockerCluster``.

    Attributes:
        upgrades: upgrades the nodes; None if they cannot be upgraded.
        keeps_drift: whether clocks may drift even if the stores' lease is too long for that, as a scenario demands.
    """

    def __init__(
        self,
        engine: Engine,
        layout: ClusterLayout,
        origin: Origin,
        client: Library = library.DEFAULT,
        next_release: str = "",
        *,
        shares_machine: bool = True,
    ) -> None:
        super().__init__(engine, layout, origin, client, next_release, shares_machine=shares_machine)
        if shares_machine:
            tracer = tracer_for(engine, lambda node: self.hosts[node].container)
            self.clocks = ServerClocks(self.servers, self.witness_skew, tracer)
        if layout.options.disks:
            self.disks = ServerDisks(
                self.servers,
                lambda: {host.name: host.disk for host in self.hosts.values() if host.disk and host.network},
            )
        why_not_here = "" if shares_machine else locality.NEEDS_THIS_MACHINE.reason
        self._threads = ServerThreads(self.servers, why_not_here)
        self._slow = SlowServers(self.servers, why_not_here)
        if self.clocks:
            self.clocks.traceable = self._traceable
        self.delays = Delays(self.networks, self.reachable, on_change=self.client_links.allow_for)
        self.zoned: ZonedCluster | None = None
        self.failpoints = StoreFailpoints(self.servers, self._logs.read)
        self.keeps_drift = False
        self._outages = TikvOutages(self, self.renew_host)
        # ``delays`` comes first: its ``degrade`` adds to that of ``networks``.
        self.faults = CombinedFaults(self.delays, *self.faults.parts, *self._abilities())
        upgrades = UpgradesWithTidb if layout.options.tidb else NodeUpgrades
        self.upgrades = upgrades(self, next_release, self.replace_host) if next_release else None

    def _abilities(self) -> list[object]:
        """Return the parts that add faults. A cluster that outlives its run has only those that ``heal`` can undo."""
        handovers = Handovers(self.api, self.servers.name_at)
        parts: list[object] = [self.clocks, self.disks, self.failpoints, handovers, StoreMembership(self), self._slow]
        tidbs = {each.name: f"{each.host.address}:{ROLES['tidb'].status_port}" for each in self.servers.of("tidb")}
        parts.insert(0, TidbOwners(tidbs, self.access))
        if self._origin != "for a run":
            return parts
        return [
            *parts,
            self._threads,
            StoreSettings(self.servers, self.layout.options.version),
            self.disks and DamagedStores(self, self.disks.of, self._logs.read, self._write_files),
            self.relay,
            PdOrders(self.api, self.servers.name_at),
            self._outages,
            self.backups,
        ]

    @contextlib.asynccontextmanager
    async def _traceable(self, node: str) -> AsyncIterator[None]:
        async with (
            self._threads.untraced(node),
            self._slow.unstarved(node),
            self.disks.unhindered(node) if self.disks else contextlib.nullcontext(),
        ):
            yield

    def in_zones(self, zones: Zones | None) -> Self:
        """Return this cluster, whose ``start`` will put the nodes into these zones. Raises UsageError."""
        if zones and self._origin == "existing" and self.layout.options.labels:
            raise UsageError(f"the stores of {self.layout.name} have labels of their own: omit --zones")
        if zones:
            self.api.location_keys = ()  # placement rules decide
        self.zoned = zones and ZonedCluster(self, self.delays, zones)
        return self

    @property
    def nodes(self) -> tuple[Node, ...]:
        """The servers, with their zones."""
        nodes = in_zones_of(self.layout.options.labels, super().nodes)
        return self.zoned.locate(nodes) if self.zoned else nodes

    def capabilities(self) -> Mapping[str, Capability]:
        """Return which faults and features this cluster supports, and the reason for each one that it lacks."""
        found = dict(super().capabilities()) | disk_capabilities(self._why_no_disks())
        if self._origin == "for a run":
            found[RELAY_RAFT] = Capability(available=True) if self.shares_machine else locality.NEEDS_THIS_MACHINE
            if self._client == library.CLIENT_GO:
                found[READ_WEAKLY] = found[READ_TABLES] = Capability(available=True)
            found[DAMAGE_FILES] = Capability.unless(self._why_no_damage())
        if self.layout.options.has_rules:
            found["add_store"] = found["remove_store"] = Capability(available=False, reason=PINNED)
        if self.clocks and found["drift"].available and not self.keeps_drift and self._why_no_drift:
            found["drift"] = Capability(available=False, reason=self._why_no_drift)
        if reason := why_no_placement(self.layout, self.zoned and self.zoned.zones, exists=self._origin == "existing"):
            found[PLACE_REPLICAS] = Capability(available=False, reason=reason)
        if self.layout.options.tidb:
            found |= THROUGH_TIDB
            found |= {CHANGE_SCHEMAS: Capability(available=True)} if self._origin == "for a run" else {}
        return remote.possible_faults(self._engine, found) if self._remote else found

    def _why_no_disks(self) -> str:
        """Return why the nodes have no disks that we can use; empty if they have."""
        if not self.shares_machine:
            return "faults of disks need a Docker engine that shares this machine"
        return why_no_disks() or ("" if self.disks else "its nodes have no disks; create the cluster with --disks")

    def _why_no_damage(self) -> str:
        if self.zoned or self.upgrades:
            return "damaged files do not go with zones or an upgrade"
        return why_irreplaceable(self.layout.options) or self._why_no_disks()

    @cached_property
    def _why_no_drift(self) -> str:
        """Why the clocks of the stores must not drift; empty if they may."""
        if self._origin != "existing":
            return self.setup.why_no_drift()
        store = next(host for host in self.hosts.values() if host.role == "tikv")
        try:
            return why_no_drift(parse_toml(store.read_file(CONFIG), CONFIG))
        except QuorumquakeError as error:
            return f"the lease of the stores is not known: {error}"

    async def residue(self, least_ms: float = TRUE_MS) -> list[str]:
        """Describe the faults that are still in force on the nodes, including packet delays and failpoints."""
        found = await super().residue(least_ms) + (await self.delays.residue() if self.shares_machine else [])
        found += await self._slow.residue() + await self.failpoints.residue()
        return found or await self.leader_moves.residue()  # under other faults, PD may not answer

    async def heal(self) -> list[str]:
        """Undo all faults on the nodes, including packet delays and failpoints; return what could not be undone."""
        failures = await self._slow.clear()
        failures += (await self.delays.clear() if self.shares_machine else []) + await super().heal()
        return failures + await self.failpoints.clear() + await self.leader_moves.clear()
