"""PD of a cluster that belongs to the user. Requests that change something concern only the regions of the run."""

import json
from base64 import b64decode, b64encode
from collections.abc import Sequence
from typing import Any, Final
from urllib.parse import urlsplit

from quorumquake.cluster.hosts.inventory.file import HostsFile, NodeEntry
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.pd.api import PdApi, PdError, PdRegion, until_pd
from quorumquake.cluster.tikv.pd.readiness import split_at, spread_leaders
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError

SETTLE_S: Final = 20.0  # for PD's view to follow the end of an earlier run


class ScopedPdApi(PdApi):
    """Sees only the regions that are wholly within ``keys``, and names the nodes as the hosts file does.

    Attributes:
        keys: where the keys of the run begin and end.
    """

    def __init__(self, addresses: Sequence[str], access: Access, file: HostsFile, timeout_s: float = 3.0) -> None:
        super().__init__(addresses, timeout_s, access)
        self.keys: tuple[bytes, bytes] = (b"", b"")
        self._file = file

    def name_at(self, address: str) -> str:
        """Return the name that the hosts file gives the node at ``HOST:PORT``, or else the address itself."""
        host, _, port = address.rpartition(":")
        nodes = self._file.nodes.items()
        return next((name for name, n in nodes if host in (n.address, n.advertised) and int(port) in n.ports), address)

    async def leader(self) -> str | None:
        """Return the name of PD's leader in the hosts file, or else its address; None if PD reports no leader."""
        try:
            urls = (await self.ask("GET", "/leader") or {}).get("client_urls")
        except PdError:
            return None
        return self.name_at(urlsplit(urls[0]).netloc) if urls else None

    async def resign_leader(self) -> None:
        """Make PD elect another leader; raise PdError if the current leader is not in the hosts file."""
        if (leader := await self.leader()) not in self._file.nodes:
            raise PdError(f"PD's leader, {leader}, is not in the hosts file")
        await super().resign_leader()

    async def regions(self) -> list[PdRegion]:
        """Return the regions that have only keys of the run."""
        if not (found := await self.regions_and_neighbours()):
            return []
        start, end = map(self.encode, self.keys)
        return [region for region in found if start <= region.start and b"" < region.end <= end]

    async def regions_and_neighbours(self) -> list[PdRegion]:
        """Return the regions at the run's keys. PD is not asked for all, of which it may have a million."""
        if not self.keys[0]:
            return []
        await self.key_prefix()
        start, end = map(self.encode, self.keys)
        return await self.regions_between(start, end + b"\0")

    async def separate(self, split_keys: Sequence[bytes]) -> list[bytes]:
        """Split at both ends of the run's keys, then its own regions, and spread their leaders; return all borders.

        Raises:
            EnvironmentFailure: PD does not split them in time.
        """
        await split_at(self, self.keys)
        inside = [key for key in split_keys if self.keys[0] < key < self.keys[1]]
        await split_at(self, inside)
        await spread_leaders(self, inside)
        return [*self.keys, *inside]

    async def servers(self) -> list[NodeEntry]:
        """Return a hosts-file entry for each PD member and TiKV store, with its advertised address but no login."""
        members = await self._list("members")
        stores = [entry["store"] for entry in await self._list("stores")]
        found = [
            _server("pd", [urlsplit(member[key][0]).netloc for key in ("client_urls", "peer_urls")])
            for member in members
            if member.get("client_urls")
        ]
        found += [
            _server("tikv", [store["address"], store.get("status_address", "")])
            for store in stores
            if store.get("state_name") != "Tombstone" and not _is_other_engine(store)
        ]
        return sorted(found, key=lambda node: (node.role, node.address, node.ports))

    async def tidb_servers(self) -> list[NodeEntry]:
        """Return an entry like those of ``servers`` for each TiDB that is alive by its registration in PD's etcd."""
        bounds = {"key": b"/topology/tidb/", "range_end": b"/topology/tidb0"}
        found = await self._etcd("range", {name: b64encode(key).decode() for name, key in bounds.items()})
        try:
            values = {b64decode(each["key"]).decode(): b64decode(each["value"]) for each in found.get("kvs", ())}
            alive = [key.split("/")[3] for key in values if key.endswith("/ttl")]
            ports = {address: json.loads(values[f"/topology/tidb/{address}/info"])["status_port"] for address in alive}
        except LookupError, TypeError, ValueError:
            raise PdError("the registration of a TiDB has an unknown form") from None
        return [_server("tidb", [address, f":{port}"]) for address, port in sorted(ports.items())]

    async def verify_identity(self, path: object) -> None:
        """Verify that the hosts file describes this cluster. ``path`` names the file in error messages.

        Raises:
            UsageError: it has another id, or a node that PD does not know.
            EnvironmentFailure: PD does not answer.
        """
        with EnvironmentFailure.wrapping(PdError, "PD does not answer"):
            own = await self.cluster_id()
            servers = await self.servers()
            servers += await self.tidb_servers() if self._file.tidb_database else []
            replicas = await self.replicas()
        roles = ("pd", "tikv", *(["tidb"] if self._file.tidb_database else []))
        if not self._file.cluster_id:
            raise UsageError(f"{path} has no cluster-id: if it describes this cluster, add `cluster-id = {own}`")
        if self._file.cluster_id != own:
            raise UsageError(f"{path} describes the cluster {self._file.cluster_id}, but this PD has the id {own}")
        known = {(self.name_at(f"{server.address}:{server.ports[0]}"), server.role) for server in servers}
        for name, node in self._file.nodes.items():
            if node.role in roles and (name, node.role) not in known:
                raise UsageError(f"{path}: PD knows no {node.role} at {node.address}:{node.ports[0]}, as {name} says")
            other_roles = {role for known_name, role in known if known_name == name} - {node.role}
            if other_roles:
                role = min(other_roles)
                raise UsageError(f"{path}: PD knows {name} as a {role}, so its role must be {role}, not {node.role}")
            if node.role == "tikv" and replicas < 3 and not self._file.majority:
                raise UsageError(f"{path}: with max-replicas = {replicas}, a fault of a store needs `majority = true`")

    async def require_sound(self) -> None:
        """Raise an EnvironmentFailure if a member, a store or a replica is missing."""
        problem = await until_pd(self._problem, lambda found: not found, SETTLE_S)
        if problem != "":
            raise EnvironmentFailure(f"the cluster is degraded: {problem or 'PD does not answer'}")

    async def _problem(self) -> str:
        problems = [
            f"PD's member {member.name} is not healthy" for member in await self.members() if not member.healthy
        ]
        problems += [f"the store {info.address} is {info.state}" for info in await self.stores() if info.state != "Up"]
        for check, words in (("miss-peer", "too few replicas"), ("down-peer", "a replica that is down")):
            if not problems and (count := (await self.ask("GET", f"/regions/check/{check}")).get("count")):
                problems.append(f"{count} of its regions {'has' if count == 1 else 'have'} {words}")
        return next(iter(problems), "")


def _is_other_engine(store: dict[str, Any]) -> bool:
    return any(label["key"] == "engine" and label["value"].startswith("tiflash") for label in store.get("labels") or ())


def _server(role: str, addresses: Sequence[str]) -> NodeEntry:
    """Draft the hosts-file entry of a server at these addresses. Its unit is ``ROLE-PORT.service``, as in TiUP."""
    ports = tuple(int(address.rpartition(":")[2]) for address in addresses if address)
    return NodeEntry(role, addresses[0].rpartition(":")[0], ports, "", f"{role}-{ports[0]}.service")
