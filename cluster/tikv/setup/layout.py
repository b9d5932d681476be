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
from quorumquake.harness.config.server_settings import settings_of_role
from quorumquake.harness.config.small_limits import SINGLE_CHANGES
from quorumquake.harness.config.toml_file import parse_toml
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.input_limits import TOML_SIZE, read_limited

PD_CLIENT_PORT: Final = 2379
PD_PEER_PORT: Final = 2380
KV_PORT: Final = 20160
KV_STATUS_PORT: Final = 20180

FOLDER: Final = "/quorumquake"  # the files of a server
CONFIG: Final = f"{FOLDER}/config.toml"
DATA: Final = f"{FOLDER}/data"
PROGRAMS: Final[Mapping[str, str]] = frozendict({"pd": "/pd-server", "tikv": "/tikv-server"})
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
        return PD_CLIENT_PORT if self.role == "pd" else KV_PORT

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
        pds = [NodeSpec(f"pd{i + 1}", "pd", _address(options.subnet, i)) for i in range(options.pd)]
        stores = [NodeSpec(f"kv{i + 1}", "tikv", _address(options.subnet, options.pd + i)) for i in range(options.kv)]
        return ClusterLayout(name, options, (*pds, *stores))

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
        name = self.options.pd_image if role == "pd" else self.options.kv_image
        return name if ":" in name.rpartition("/")[2] else f"{name}:{tag or self.options.version}"

    def images(self, tag: str = "") -> dict[str, str]:
        """Return the image names of PD and TiKV under the keys ``pd`` and ``kv``, with ``tag`` if given."""
        return {"pd": self.image("pd", tag), "kv": self.image("tikv", tag)}

    def command(self, node: NodeSpec) -> list[str]:
        """The command line of a server."""
        common = [f"--data-dir={DATA}", f"--config={CONFIG}"]
        flags = _pd_flags(node, self.pds) if node.role == "pd" else _kv_flags(node, self.pd_addresses)
        return [PROGRAMS[node.role], *common, *flags]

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
        layers = [_pd_layer(options)]
    if fitted is None and not any(layers) and not options.topology and not options.set:
        return _plain_config(options, role)
    below = plain_settings(options, role) if fitted is None else fitted
    return tomlkit.dumps(functools.reduce(laid_over, layers, below)).encode()


def plain_settings(options: DockerOptions, role: str) -> dict[str, Any]:
    """Return the settings in a server's configuration file, the user's or else ours, before options override any.

    The user's file overrides a topology's settings. The result includes ``--set`` for PD; ``store_layers`` adds it for
    a store. Raises like ``config_of``.
    """
    name = options.pd_config if role == "pd" else options.kv_config
    below = getattr(options.topology, role) if options.topology else {}
    settings = laid_over(below, {} if options.topology and not name else parse_toml(_plain_config(options, role), name))
    return laid_over(settings, table_of(settings_of_role(options.set, role))) if role == "pd" else settings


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
    if own := options.pd_config if role == "pd" else options.kv_config:
        with EnvironmentFailure.wrapping(OSError, f"cannot read {own}"), Path(own).open("rb") as file:
            return read_limited(file, Path(own), TOML_SIZE)
    content = _own_config(role)
    if role == "pd":
        replicas = USUAL_REPLICAS if options.kv >= USUAL_REPLICAS else 1
        content += f"\n[replication]\nmax-replicas = {replicas}\n".encode()
    return with_reserve(content) if options.disks else content


def _address(subnet: str, number: int) -> str:
    return str(ipaddress.IPv4Network(subnet)[_FIRST_HOST + number])


def _pd_flags(node: NodeSpec, members: list[NodeSpec]) -> list[str]:
    initial = ",".join(f"{member.name}=http://{member.address}:{PD_PEER_PORT}" for member in members)
    return [
        f"--name={node.name}",
        f"--client-urls=http://0.0.0.0:{PD_CLIENT_PORT}",
        f"--advertise-client-urls=http://{node.address}:{PD_CLIENT_PORT}",
        f"--peer-urls=http://0.0.0.0:{PD_PEER_PORT}",
        f"--advertise-peer-urls=http://{node.address}:{PD_PEER_PORT}",
        f"--initial-cluster={initial}",
    ]


def _kv_flags(node: NodeSpec, pd_addresses: tuple[str, ...]) -> list[str]:
    return [
        f"--addr=0.0.0.0:{KV_PORT}",
        f"--advertise-addr={node.address}:{KV_PORT}",
        f"--status-addr=0.0.0.0:{KV_STATUS_PORT}",
        f"--advertise-status-addr={node.address}:{KV_STATUS_PORT}",
        f"--pd-endpoints={','.join(pd_addresses)}",
    ]
