"""The hosts file: the nodes that faults may touch, how to reach them, and the user's own faults.

docs/hosts-files.md describes it.
"""

import ipaddress
import re
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Any, ClassVar, Final

import msgspec

from quorumquake.harness.config.toml_file import parse_toml, read_text, toml_value
from quorumquake.harness.core.errors import UsageError, require_names

DOCKER: Final = "docker:"
SSH_URL: Final = re.compile(r"ssh://(?:(?P<user>[^\s@:/]+)@)?(?P<host>\w[\w.-]*)(?::(?P<port>\d{1,5}))?", re.ASCII)
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,62}")
_YAML: Final = re.compile(r"^(?:---|[\w-]+:)[ \t]*\r?$", re.MULTILINE)  # begins a document, or a table at the top
_SERVER: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.@-]{0,127}")  # no pattern, which systemctl would expand


class NodeEntry(msgspec.Struct, frozen=True, omit_defaults=True):
    """A table ``[nodes.NAME]``.

    Attributes:
        ports: all ports of the server, first that for clients.
        reach: ``ssh://[USER@]HOST[:PORT]`` or ``docker:``.
        advertised: the host name under which PD lists the server, if that is not its address.
        logs: the files to which a unit logs besides the journal.
    """

    role: str
    address: str
    ports: tuple[int, ...]
    reach: str
    unit: str = ""
    container: str = ""
    advertised: str = ""
    logs: tuple[str, ...] = ()


class OwnFault(msgspec.Struct, frozen=True):
    """A table ``[faults.NAME]``, with commands for ``sh``.

    Attributes:
        on: the node on which they run; empty: this machine.
        stops: the nodes whose servers may end through it.
    """

    start: str
    verify: str
    stop: str = ""
    on: str = ""
    stops: tuple[str, ...] = ()


class HostsFile(msgspec.Struct, frozen=True, rename="kebab"):
    """The whole file.

    Attributes:
        cluster_id: that of PD.
        majority: whether a fault may hit more than a minority.
        tidb_database: the database in which a run creates its table. Without it, no workload goes through TiDB.
        tidb_user: the user for that.
    """

    NEEDS_MAJORITY: ClassVar[str] = "which needs `majority = true` in the hosts file"

    cluster_id: int = 0
    majority: bool = False
    tidb_database: str = ""
    tidb_user: str = "root"
    nodes: Mapping[str, NodeEntry] = frozendict()
    faults: Mapping[str, OwnFault] = frozendict()

    def names(self) -> list[tuple[str, str]]:
        """Return (host name, address) for each node that PD lists under a host name instead of its address."""
        return [(node.advertised, node.address) for node in self.nodes.values() if node.advertised]

    def tidb_addresses(self) -> dict[str, str]:
        """Return ``HOST:PORT`` of each TiDB by its name, if the workload goes through them."""
        nodes = self.nodes.items() if self.tidb_database else ()
        return {name: f"{node.address}:{node.ports[0]}" for name, node in nodes if node.role == "tidb"}

    def with_neighbours(self, names: Collection[str]) -> list[str]:
        """Return these nodes, and then the others at their addresses."""
        addresses = {self.nodes[name].address for name in names if name in self.nodes}
        return list(dict.fromkeys([*names, *(name for name, node in self.nodes.items() if node.address in addresses)]))

    def why_not(self, names: Collection[str]) -> str:
        """Return why a fault may not hit these nodes together; empty if it may."""
        if strangers := [name for name in names if name not in self.nodes]:
            return f"{strangers[0]} is not in the hosts file"
        for role in () if self.majority else dict.fromkeys(self.nodes[name].role for name in names):
            peers = [name for name, node in self.nodes.items() if node.role == role]
            hit = [name for name in peers if name in names]
            if role == "tidb" and len(hit) < len(peers):  # any one of them can serve alone
                continue
            if 2 * len(hit) >= len(peers):
                share = f"{len(hit)} of the {len(peers)} nodes" if len(peers) > 1 else "the only node"
                return f"it would hit {share} with the role {role}, {self.NEEDS_MAJORITY}"
            if role == "tikv" and len(hit) > 1:  # however many stores there are
                return f"two stores can be the majority of a region, {self.NEEDS_MAJORITY}"
        return ""


def _read_as_toml(path: Path) -> dict[str, Any]:
    """Read the file. Users also try the YAML that describes their cluster to TiUP or Compose."""
    text = read_text(path)
    try:
        return parse_toml(text, str(path))
    except UsageError:
        if path.suffix.lower() not in (".yaml", ".yml") and not _YAML.search(text):
            raise
    raise UsageError(
        f"{path} looks like YAML, but a hosts file is TOML: `quorumquake hosts pd://HOST:PORT` drafts one from the "
        "running cluster; see 'Hosts files' in the manual"
    )


def read_hosts(path: Path) -> HostsFile:
    """Read a hosts file.

    Raises:
        UsageError: it cannot be read, or something in it is wrong.
    """
    content = _read_as_toml(path)
    where = f"{path}: "
    listed = _tables(content, "nodes", NodeEntry, where)
    nodes = {name: msgspec.structs.replace(node, role=node.role.lower()) for name, node in listed}
    faults = dict(_tables(content, "faults", OwnFault, where))
    file = msgspec.structs.replace(
        _convert({**content, "nodes": {}, "faults": {}}, HostsFile, where), nodes=nodes, faults=faults
    )
    if not nodes and not faults:
        raise UsageError(f"{path} has neither [nodes.NAME] nor [faults.NAME]; `quorumquake hosts` drafts such a file")
    seen: dict[object, str] = {}
    for name, node in nodes.items():
        if problem := _problem_of(node):
            raise UsageError(f"{where}[nodes.{name}]: {problem}")
        server = (node.container, node.unit.removesuffix(".service"), node.unit and node.address)
        for what in (server, *((node.address, port) for port in node.ports)):
            if seen.setdefault(what, name) != name:
                raise UsageError(
                    f"{where}{seen[what]} and {name} have the same {'server' if what is server else 'port'}"
                )
    _check_sql_access(file, content, where)
    for name, fault in faults.items():
        require_names("node", filter(None, (fault.on, *fault.stops)), nodes, f"{where}[faults.{name}]: ")
        if not fault.start.strip() or not fault.verify.strip():
            raise UsageError(f"{where}[faults.{name}]: start and verify need a command each")
    return file


def _check_sql_access(file: HostsFile, given: Collection[str], where: str) -> None:
    for key, name in (("tidb-database", file.tidb_database or "unused"), ("tidb-user", file.tidb_user)):
        if not re.fullmatch(r"[\w.-]{1,64}", name, re.ASCII):  # without the value, which may have a password
            raise UsageError(f"{where}{key} must be a plain name; a password belongs in MYSQL_PWD or ~/.my.cnf")
    if not file.tidb_database and ("tidb-database" in given or "tidb-user" in given):
        raise UsageError(f"{where}name a database in tidb-database, or remove that key and tidb-user to bypass TiDB")
    if file.tidb_database and not file.tidb_addresses():
        raise UsageError(f'{where}tidb-database needs a node with role = "tidb"')


def _tables[T: msgspec.Struct](
    content: Mapping[str, Any], key: str, kind: type[T], where: str
) -> Iterator[tuple[str, T]]:
    tables = content.get(key, {})
    if not isinstance(tables, dict) or not all(isinstance(table, dict) for table in tables.values()):
        raise UsageError(f"{where}each of the {key} needs a table with its name: [{key}.NAME]")
    for name, table in tables.items():
        if not _NAME.fullmatch(name):
            raise UsageError(f"{where}a name consists of letters, digits, dashes and underscores, not {name!r}")
        yield name, _convert(table, kind, f"{where}[{key}.{name}]: ")


def _convert[T: msgspec.Struct](table: Mapping[str, Any], kind: type[T], where: str) -> T:
    require_names("key", table, kind.__struct_encode_fields__, where)
    try:
        return msgspec.convert(table, kind)
    except msgspec.ValidationError as error:
        raise UsageError(f"{where}{str(error).replace('$.', '')}") from None


def _problem_of(node: NodeEntry) -> str:
    try:
        ipaddress.IPv4Address(node.address)
    except ValueError:
        return f"address must be an IPv4 address, not {node.address!r}"
    if not _NAME.fullmatch(node.role):
        return f"role must be a word, not {node.role!r}"
    if not node.ports or not all(0 < port < 65_536 for port in node.ports):
        return "ports must list the ports of the server, first that for clients, such as [2379, 2380]"
    return _problem_of_reach(node)


def _problem_of_reach(node: NodeEntry) -> str:
    if node.reach != DOCKER and not SSH_URL.fullmatch(node.reach):
        return 'reach must be "ssh://[USER@]HOST[:PORT]" or "docker:"'  # without the value, which may have a password
    key, others = ("container", node.unit or node.logs) if node.reach == DOCKER else ("unit", node.container)
    if others:
        return f"{node.reach} goes with {key}, not with {'unit or logs' if key == 'container' else 'container'}"
    if not _SERVER.fullmatch(getattr(node, key)):
        return f"{key} must be the name of the server's {key}, not {getattr(node, key)!r}"
    return "" if all(log.startswith("/") for log in node.logs) else "logs must be absolute paths"


def hosts_text(file: HostsFile) -> str:
    """Return the nodes of a file as TOML."""
    lines = [
        "# Faults touch only these nodes. Check each line before you use it with --hosts.",
        f"cluster-id = {file.cluster_id}",
        "majority = false  # true: a fault may hit more than a minority",
    ]
    if any(node.role == "tidb" for node in file.nodes.values()):
        lines.append('# tidb-database = "test"  # sends the workload through TiDB, into a new table of this database')
        lines.append('# tidb-user = "root"  # its password comes from MYSQL_PWD or ~/.my.cnf')
    for name, node in file.nodes.items():
        lines += ["", f"[nodes.{name}]"]
        lines += [f"{key} = {toml_value(value)}" for key, value in msgspec.to_builtins(node).items()]
    return "\n".join(lines)
