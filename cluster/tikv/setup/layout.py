"""The layout of a cluster that the harness creates: nodes, addresses, images, command lines and configuration."""

import functools
import importlib.resources
import ipaddress
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec
lazy import tomlkit

from quorumquake.cluster.api.raft import USUAL_REPLICAS
from quorumquake.cluster.hosts.host import STOP_S
from quorumquake.cluster.tikv.settings.auto_sync import AUTO_SYNC
from quorumquake.cluster.tikv.settings.disk_size import with_reserve
from quorumquake.cluster.tikv.settings.leases import settings_for_tick
from quorumquake.cluster.tikv.settings.machine_share import without_machine
from quorumquake.cluster.tikv.settings.values import laid_over, table_of, value_at
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.config.roles import ROLES
from quorumquake.harness.config.server_settings import settings_of_role
from quorumquake.harness.config.small_limits import SINGLE_CHANGES
from quorumquake.harness.config.toml_file import parse_toml
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.input_limits import TOML_SIZE, read_limited

PD_CLIENT_PORT: Final = ROLES["pd"].port
PD_PEER_PORT: Final = 2380
KV_PORT: Final = ROLES["tikv"].port
KV_STATUS_PORT: Final = ROLES["tikv"].status_port

FOLDER: Final = "/quorumquake"  # the files of a server
CONFIG: Final = f"{FOLDER}/config.toml"
DATA: Final = f"{FOLDER}/data"
PROGRAMS: Final[Mapping[str, str]] = frozendict({role: f"/{role}-server" for role in ROLES})
MAX_REPLICAS: Final = "replication.max-replicas"  # a setting of PD

_OPTION_OF_LAYER: Final = frozendict({"deep": "--deep", "api-v1": "--api-version 1", "api-v2": "--api-version 2"})
_QUICK_STOP_S: Final = 10
_FIRST_HOST: Final = 2  # after the addresses of the network and of the host
_NAME: Final = re.compile(r"[a-z0-9][a-z0-9-]{0,30}")


class NodeSpec(msgspec.Struct, frozen=True):
    """The name, the role and the fixed IPv4 address of a node."""

    name: str
    role: str
    address: str

    @property
    def port(self) -> int:
        """The port for clients."""
        return ROLES[self.role].port

    @property
    def host_port(self) -> str:
        """``HOST:PORT`` for clients."""
        return f"{self.address}:{self.port}"


class ClusterLayout(msgspec.Struct, frozen=True):
    """The layout of a cluster.

    Attributes:
        name: the name of the cluster, which is part of the names of its objects.
        options: the options that the user chose.
        nodes: all nodes, those of PD first.
    """

    name: str
    options: DockerOptions
    nodes: tuple[NodeSpec, ...]

    @staticmethod
    def of(name: str, options: DockerOptions) -> ClusterLayout:
        """The layout of a new cluster.

        Raises:
            UsageError: the name is not allowed.
        """
        if not _NAME.fullmatch(name):
            raise UsageError(
                f"the name of a cluster consists of at most 31 lower-case letters, digits and dashes, not {name!r}"
            )
        named = [(f"{ROLES[role].prefix}{i + 1}", role) for role, count in options.counts.items() for i in range(count)]
        nodes = (NodeSpec(node, role, _address(options.subnet, i)) for i, (node, role) in enumerate(named))
        return ClusterLayout(name, options, tuple(nodes))

    @property
    def pds(self) -> list[NodeSpec]:
        """The members of PD."""
        return [node for node in self.nodes if node.role == "pd"]

    @property
    def pd_addresses(self) -> tuple[str, ...]:
        """``HOST:PORT`` of each member of PD, for clients."""
        return tuple(node.host_port for node in self.pds)

    def new_store(self, name: str) -> NodeSpec:
        """A store that joins later, with the first unused address.

        Raises:
            UsageError: the subnet is full.
        """
        used = {node.address for node in self.nodes}
        for number in range(len(self.nodes), ipaddress.IPv4Network(self.options.subnet).num_addresses):
            address = _address(self.options.subnet, number)
            if address not in used:
                return NodeSpec(name, "tikv", address)
        raise UsageError(f"no address is left in {self.options.subnet}")

    def image(self, role: str, tag: str = "") -> str:
        """The image of a server, with this tag or the options' tag. The image of ``--against`` has its own tag."""
        name = getattr(self.options, f"{ROLES[role].prefix}_image")
        return name if ":" in name.rpartition("/")[2] else f"{name}:{tag or self.options.tag_of(role)}"

    def images(self, tag: str = "") -> dict[str, str]:
        """Return the image of each role under its prefix, such as ``kv``, with ``tag`` if given."""
        return {ROLES[role].prefix: self.image(role, tag) for role in self.options.counts}

    def command(self, node: NodeSpec) -> list[str]:
        """The command line of a server."""
        data = [f"--data-dir={DATA}"] if ROLES[node.role].has_data else []
        return [PROGRAMS[node.role], *data, f"--config={CONFIG}", *_FLAGS[node.role](node, self)]

    def joining_command(self, name: str) -> list[str]:
        """The command line of a member of PD that joins the others without data."""
        usual = self.command(next(node for node in self.pds if node.name == name))
        others = ",".join(f"http://{node.host_port}" for node in self.pds if node.name != name)
        return [f"--join={others}" if word.startswith("--initial-cluster=") else word for word in usual]


def config_of(
    options: DockerOptions, role: str, on_top: Sequence[str] = (), fitted: dict[str, Any] | None = None
) -> bytes:
    """The configuration file of a server: the user's, or else ours for small machines, with the layers of the options.

    ``on_top`` has lines of TOML that are the top layer of a store, and ``fitted`` replaces the settings of the
    user's file; see ``store.py``.

    Raises:
        EnvironmentFailure: the user's file cannot be read.
        UsageError: it is too large, or a layer cannot be laid over it.
    """
    if role == "tikv":
        layers = [*store_layers(options).values(), parse_toml("\n".join(on_top), "the added settings")]
    else:
        layers = [_pd_layer(options)] if role == "pd" else []
    if fitted is None and not any(layers) and not options.topology and not options.set:
        return _plain_config(options, role)
    below = plain_settings(options, role) if fitted is None else fitted
    return tomlkit.dumps(functools.reduce(laid_over, layers, below)).encode()


def plain_settings(options: DockerOptions, role: str) -> dict[str, Any]:
    """Return the settings in a server's configuration file, the user's or else ours, before options override any.

    The user's file overrides a topology's settings. The result includes ``--set``, but ``store_layers`` adds that for
    a store. Raises like ``config_of``.
    """
    name = options.config_of(role)
    below = getattr(options.topology, role) if options.topology else {}
    settings = laid_over(below, {} if options.topology and not name else parse_toml(_plain_config(options, role), name))
    return laid_over(settings, table_of(settings_of_role(options.set, role))) if role != "tikv" else settings


def replicas_of(options: DockerOptions) -> int:
    """Return the number of replicas of a region with which PD will start."""
    replicas = options.replicas or value_at(plain_settings(options, "pd"), MAX_REPLICAS)
    return replicas if isinstance(replicas, int) else USUAL_REPLICAS


def store_layers(options: DockerOptions) -> dict[str, dict[str, Any]]:
    """Return the TiKV settings that override a store's file, by the option that asks for them. Later ones win."""
    layers = {_OPTION_OF_LAYER[name]: layer_named(name) for name in options.kv_layers}
    if options.topology:
        layers = {option: without_machine(layer) for option, layer in layers.items()}
    if options.tick_ms:
        layers["--tick-ms"] = settings_for_tick(options.tick_ms)
    if options.small_limits:
        limits = layer_named("small-limits")
        layers["--small-limits"] = functools.reduce(
            laid_over, (limits[limit] for limit in options.small_limits.split(","))
        )
    if given := settings_of_role(options.set, "tikv"):
        layers["--set"] = table_of(given)
    return layers


def stop_timeout_s(options: DockerOptions) -> int:
    """Return the seconds from SIGTERM to SIGKILL.

    If one of our layers shortens TiKV's graceful shutdown, a store that still runs after a few seconds is waiting for a
    PD that is down, and would never end by itself.
    """
    servers = (layer.get("server", {}) for layer in store_layers(options).values())
    return _QUICK_STOP_S if any("graceful-shutdown-timeout" in server for server in servers) else STOP_S


def layer_named(name: str) -> dict[str, Any]:
    """Return the TiKV settings in the bundled configuration overlay ``name``, such as ``deep``."""
    return parse_toml(_own_config(f"tikv-{name}").decode(), name)


def _pd_layer(options: DockerOptions) -> dict[str, Any]:
    """Return the settings that the options lay over PD's file."""
    layer: dict[str, Any] = {}
    if options.keyspace not in ("", "DEFAULT"):
        layer["keyspace"] = {"pre-alloc": [options.keyspace]}
    if options.replicas:
        layer["replication"] = {"max-replicas": options.replicas}
    if options.sites:
        layer["replication-mode"] = {"replication-mode": AUTO_SYNC, AUTO_SYNC: options.sites.settings}
    if SINGLE_CHANGES in (options.small_limits or ""):
        layer["schedule"] = {"enable-joint-consensus": False}
    return layer


def _own_config(name: str) -> bytes:
    return importlib.resources.files("quorumquake.cluster.tikv").joinpath("config", f"{name}.toml").read_bytes()


def _plain_config(options: DockerOptions, role: str) -> bytes:
    if own := options.config_of(role):
        with EnvironmentFailure.wrapping(OSError, f"cannot read {own}"), Path(own).open("rb") as file:
            return read_limited(file, Path(own), TOML_SIZE)
    content = _own_config(role)
    if role == "pd":
        replicas = USUAL_REPLICAS if options.kv >= USUAL_REPLICAS else 1
        content += f"\n[replication]\nmax-replicas = {replicas}\n".encode()
    return with_reserve(content) if options.disks else content


def _address(subnet: str, number: int) -> str:
    return str(ipaddress.IPv4Network(subnet)[_FIRST_HOST + number])


def _pd_flags(node: NodeSpec, layout: ClusterLayout) -> list[str]:
    initial = ",".join(f"{member.name}=http://{member.address}:{PD_PEER_PORT}" for member in layout.pds)
    return [
        f"--name={node.name}",
        f"--client-urls=http://0.0.0.0:{PD_CLIENT_PORT}",
        f"--advertise-client-urls=http://{node.address}:{PD_CLIENT_PORT}",
        f"--peer-urls=http://0.0.0.0:{PD_PEER_PORT}",
        f"--advertise-peer-urls=http://{node.address}:{PD_PEER_PORT}",
        f"--initial-cluster={initial}",
    ]


def _kv_flags(node: NodeSpec, layout: ClusterLayout) -> list[str]:
    return [
        f"--addr=0.0.0.0:{KV_PORT}",
        f"--advertise-addr={node.address}:{KV_PORT}",
        f"--status-addr=0.0.0.0:{KV_STATUS_PORT}",
        f"--advertise-status-addr={node.address}:{KV_STATUS_PORT}",
        f"--pd-endpoints={','.join(layout.pd_addresses)}",
    ]


def _tidb_flags(node: NodeSpec, layout: ClusterLayout) -> list[str]:
    return [
        "--store=tikv",  # otherwise TiDB silently uses a store of its own
        f"--path={','.join(layout.pd_addresses)}",
        "--host=0.0.0.0",
        f"--advertise-address={node.address}",
        f"-P={node.port}",
        f"--status={ROLES[node.role].status_port}",
        "--socket=",
        f"--temp-dir={FOLDER}/temp",
        f"--log-slow-query={FOLDER}/slow.log",
    ]


_FLAGS: Final = frozendict({"pd": _pd_flags, "tikv": _kv_flags, "tidb": _tidb_flags})
