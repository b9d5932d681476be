"""A cluster that runs already, together with the nodes of a hosts file, which faults may touch."""

from collections.abc import Collection, Coroutine, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.cluster.api import ASPECTS, Capability, CombinedFaults, Node, OnStep, Store, ignore_step
from quorumquake.cluster.facilities import Facilities
from quorumquake.cluster.hosts.host import ServerProfile
from quorumquake.cluster.hosts.inventory.file import HostsFile
from quorumquake.cluster.hosts.inventory.nodes import OF_NETWORKS, OF_SERVERS, Inventory
from quorumquake.cluster.tidb.owner import TidbOwners
from quorumquake.cluster.tikv.client_links import THROUGH_TIDB
from quorumquake.cluster.tikv.drill import TikvLookout
from quorumquake.cluster.tikv.external import ExternalCluster
from quorumquake.cluster.tikv.pd.api import PdApi
from quorumquake.cluster.tikv.pd.operations import PdFaults
from quorumquake.cluster.tikv.pd.scoped import ScopedPdApi
from quorumquake.cluster.tikv.profile import TikvProfile
from quorumquake.cluster.tikv.status.meter import StoreMeter
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history.server_exits import ServerExit

OWN_FAULT: Final = "own_fault"
_OF_REGIONS: Final = ("transfer_region_leader", "split_region", "merge_region")


class _RestartedByOthers(TikvProfile):
    """PD and TiKV, which systemd or an engine starts again."""

    def has_served(self, log: Sequence[str]) -> bool:
        """Always return False: the log cannot prove that a server was ready, since it may include the next start."""
        del log
        return False


class ClusterWithHosts:
    """Adds faults to ``cluster``, which does all the rest. Implements ``Cluster`` and ``UserHosts``.

    Raises:
        UsageError: ``file``, which is at ``path``, does not fit the cluster.
    """

    def __init__(self, cluster: ExternalCluster, file: HostsFile, path: Path) -> None:
        if file.cluster_id and not cluster.pd_addresses:
            raise UsageError(
                f"{path} has the id of a TiKV cluster: add --cluster pd://HOST:PORT, so that it is checked"
            )
        if file.tidb_database and not cluster.pd_addresses:
            raise UsageError(f"{path} has a tidb-database, which needs the PD below it: add --cluster pd://HOST:PORT")
        self._cluster = cluster
        self.hosts_file = file
        self._path = path
        self.name = cluster.name
        self.deterministic = cluster.deterministic
        self.clock = cluster.clock
        self.pd_addresses = cluster.pd_addresses
        self.alarm = ""
        self.nodes = tuple(Node(name, node.role) for name, node in file.nodes.items())
        self._api = ScopedPdApi(cluster.pd_addresses, cluster.access, file) if cluster.pd_addresses else None
        profile = None
        self._pd = None
        self.meter = None
        if self._api is not None:
            open_api = partial(PdApi, cluster.pd_addresses, access=cluster.access)
            self.meter = StoreMeter(open_api, self._api.name_at, every_s=0)
            profile = _RestartedByOthers(self._api, self.meter)
            self._pd = PdFaults(self._api, self._api.name_at)
        self.inventory = self._inventory_of(file, profile)
        tidbs = {name: node for name, node in file.nodes.items() if node.role == "tidb" and node.ports[1:]}
        status = {name: f"{node.advertised or node.address}:{node.ports[1]}" for name, node in tidbs.items()}
        self._owners = TidbOwners(status, cluster.access)
        self.faults = CombinedFaults(self.inventory.servers, self.inventory.networks, self._pd, self._owners)
        self.facts: dict[str, Any] = {}
        self._needs: Collection[str] = ()

    def _inventory_of(self, file: HostsFile, profile: ServerProfile | None) -> Inventory:
        return Inventory(file, self._path, profile)

    def run[T](self, main: Coroutine[Any, Any, T]) -> T:
        """Run the coroutine to its end with the wrapped cluster's ``run``, and return its result."""
        return self._cluster.run(main)

    def store(self, client: str) -> Store:
        """Return a new client of the cluster."""
        return self._cluster.store(client)

    def facilities(self) -> Facilities:
        """Return the wrapped cluster's optional parts, such as its proxy, with ``hosts`` set to this cluster.

        The metrics reader is replaced by one that names the stores as the hosts file does.
        """
        lookout = None if self._api is None else self._open_lookout
        tidb = self.hosts_file.tidb_addresses()
        return replace(self._cluster.facilities(), meter=self.meter, hosts=self, lookout=lookout, tidb_addresses=tidb)

    def _open_lookout(self, keys: Sequence[bytes]) -> TikvLookout:
        """Return a lookout that asks all members of PD in the file, because the URL may name only one."""
        assert self._api is not None
        members = [node for node in self.hosts_file.nodes.values() if node.role == "pd"]
        addresses = [f"{node.advertised or node.address}:{node.ports[0]}" for node in members]
        addresses += self.pd_addresses if len(addresses) < 3 else ()
        return TikvLookout(addresses, self._api.access, self._api.name_at, keys)

    def expect(self, needs: Collection[str], keys: tuple[bytes, bytes]) -> None:
        """Record which fault methods the run will call, and its key range. Call this before ``start``."""
        self._needs = needs
        if self._api is not None:
            self._api.keys = keys

    def capabilities(self) -> Mapping[str, Capability]:
        """Return the wrapped cluster's capabilities, plus the faults of servers, networks and regions that work here.

        Nothing else of the cluster may change: no garbage collection, labels, rules, schedulers, stores or clocks.
        """
        nodes = self.hosts_file.nodes.values()
        found = {**self._cluster.capabilities(), **self._owners.offered(), OWN_FAULT: Capability(available=True)}
        found |= dict.fromkeys(ASPECTS, Capability(False, "it would replace the node's queueing discipline"))
        found |= dict.fromkeys((*OF_SERVERS, *OF_NETWORKS, "loss"), Capability(bool(nodes), "the file has no nodes"))
        if len({node.address for node in nodes}) == 1 < len(nodes):
            found |= dict.fromkeys((*OF_NETWORKS, "loss"), Capability(False, "all nodes share one address"))
        if self._api is not None:
            found |= dict.fromkeys(_OF_REGIONS, Capability(available=True))
            members = sum(node.role == "pd" for node in nodes)
            found["transfer_pd_leader"] = Capability(members > 1, "it needs several members of PD in the file")
        return found | dict(THROUGH_TIDB) if self.facilities().tidb_addresses else found

    async def start(self, split_keys: Sequence[bytes], on_step: OnStep = ignore_step) -> None:
        """Connect, and verify that the hosts file describes this cluster.

        Without PD, also reserve the nodes. With PD, nothing changes until the caller does that with ``occupy``.

        Raises:
            UsageError: it is another one.
            EnvironmentFailure: it cannot be reached; without PD, also like ``occupy``.
        """
        await self._cluster.start(split_keys, on_step)
        await self._verify_identity()
        if self._api is None:
            await self.occupy(split_keys, on_step)

    async def occupy(self, split_keys: Sequence[bytes], on_step: OnStep = ignore_step) -> None:
        """Reserve the nodes, and give the run regions of its own. Call it when a client has read from the cluster.

        Raises:
            EnvironmentFailure: the cluster is in use or degraded, or a node lacks something.
        """
        on_step("examining and reserving the nodes")
        await self.inventory.prepare(self._needs)
        if self._api is not None and self._pd is not None:
            await self._api.require_sound()
            if self._needs and self._api.keys[0]:
                on_step("splitting off the regions of this run")
                self._pd.keep_borders(await self._api.separate(split_keys))
            await self.faults.look()

    async def _verify_identity(self) -> None:
        if self._api is not None:
            await self._api.verify_identity(self._path)

    async def require_calm(self, targets: Collection[str]) -> None:
        """Renew the nodes' reservation; raise an EnvironmentFailure unless all servers run. Ignores ``targets``."""
        del targets
        await self.inventory.reserve()
        await self.inventory.require_running()

    async def find_exits(self, origin_ns: int) -> list[ServerExit] | None:
        """Return the servers that have ended although no fault had stopped them."""
        if not self.nodes:
            return None
        await self.inventory.servers.watch()
        return self.inventory.servers.exits.found(origin_ns)

    async def save_logs(self, folder: Path) -> None:
        """Write what the servers have logged since ``start``. The times are those of their nodes."""
        await self.inventory.save_logs(folder)

    async def stop(self) -> None:
        """Release the nodes, and disconnect."""
        try:
            if self._pd is not None:
                await self._pd.close()
            await self.inventory.close()
            if self._api is not None:
                await self._api.close()
        finally:
            await self._cluster.stop()

    def describe(self) -> dict[str, Any]:
        """Describe the cluster for the report, with the nodes' addresses but without ways of access or commands."""
        described = {name: value for name, value in self._cluster.describe().items() if name != "note"}
        described["nodes"] = {server.name: server.host_port for server in self.inventory.servers}
        nodes = self.hosts_file.nodes.items()
        advertised = {name: f"{node.advertised}:{node.ports[0]}" for name, node in nodes if node.advertised}
        return described | self.facts | ({"advertised": advertised} if advertised else {})
