"""Makes the cluster that ``--cluster`` names. Nothing is started yet."""

import contextlib
import dataclasses
import functools
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from quorumquake.cluster.api import (
    CHANGE_SCHEMAS,
    READ_REPLICAS,
    READ_TABLES,
    READ_WEAKLY,
    RELAY_RAFT,
    Capability,
    Cluster,
    Node,
)
from quorumquake.cluster.api.raw import RAW_KEYS
from quorumquake.cluster.api.zones import Zones
from quorumquake.cluster.connections.proxy import Proxy
from quorumquake.cluster.facilities import facilities_of
from quorumquake.cluster.hosts.inventory.file import read_hosts
from quorumquake.cluster.sim.bugs.catalogue import BUGS
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.access_check import ONLY_RAW_KEYS
from quorumquake.cluster.tikv.clients.library import require_access
from quorumquake.cluster.tikv.external import ExternalCluster
from quorumquake.cluster.tikv.setup.cluster import ClusterSetup
from quorumquake.cluster.tikv.setup.layout import replicas_of
from quorumquake.cluster.tikv.setup.store import RunNeeds, StoreSetup
from quorumquake.harness.config.capabilities.deep import DeepOptions
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.config.option_table import RUNNING
from quorumquake.harness.config.option_types import MIXED, NONE
from quorumquake.harness.config.options import UNNAMED_HOSTS, RunOptions
from quorumquake.harness.config.preload import Preload
from quorumquake.harness.core.errors import UsageError, require_names, unknown_name
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.features.catalogue import FEATURES
from quorumquake.harness.history.fault_rows import Setup
from quorumquake.harness.history.fault_table import kind_row, needs_disks, needs_setup
from quorumquake.harness.records.stalls.bound import Timers
from quorumquake.harness.system.dry_run import dry_run, is_dry_run, say_assumed
from quorumquake.harness.system.probes import probed
from quorumquake.harness.system.slot import current_slot
from quorumquake.harness.tested_system import SystemUnderTest, system_of
from quorumquake.nemesis.name_hints import require_nemeses
from quorumquake.nemesis.own_faults import OWN
from quorumquake.nemesis.registry import ALL, NEMESES, SETS, changes_clocks, restarts_servers, takes_stores_away
from quorumquake.workloads.parts.registry import WORKLOADS, Traits, traits_of
lazy from quorumquake.cluster.linux import loop_disk
lazy from quorumquake.cluster.tikv_in_docker import cluster as in_docker
lazy from quorumquake.cluster.tikv_in_docker.dry_run import ASSUMED, AssumedDockerCluster
lazy from quorumquake.cluster.tikv_on_hosts.cluster import ClusterWithHosts
lazy from quorumquake.cluster.tikv_on_hosts.kubernetes import KubernetesCluster

_NO_SERVICE: Final = Capability(available=False, reason="it needs a service above the cluster; add --target")
_NO_CLIENT_GO: Final = Capability(
    False, "it needs a real TiKV that the run creates: use --cluster docker with client-go"
)
_UNLISTED: Final = frozendict({
    RELAY_RAFT: Capability(False, "it needs a real TiKV that the run creates: use --cluster docker"),
    RAW_KEYS: Capability(available=False, reason="it needs a real TiKV, such as --cluster docker"),
    CHANGE_SCHEMAS: Capability(False, "it needs a real TiKV with its own TiDB: use --cluster docker --tidb 2"),
    READ_TABLES: _NO_CLIENT_GO,
    READ_WEAKLY: _NO_CLIENT_GO,
})


class ClusterOffer(NamedTuple):
    """What a cluster can do, and which nodes it has."""

    capabilities: Mapping[str, Capability]
    nodes: Sequence[Node]


def offer_of(options: RunOptions, prepared_for: tuple[str, ...] = ()) -> ClusterOffer:
    """Return what the cluster of these options could do. Nothing is started.

    Args:
        options: name the cluster. Their nemeses are ignored.
        prepared_for: the nemeses for which the cluster would get extra parts, such as disks or a proxy.
    """
    cluster = make_cluster(dataclasses.replace(options, nemesis=prepared_for))
    return ClusterOffer(cluster.capabilities(), cluster.nodes)


def make_cluster(
    options: RunOptions, *, quick_elections: bool = False, system: SystemUnderTest | None = None
) -> Cluster:
    """Make the cluster of a run.

    Args:
        options: the options of the run.
        quick_elections: whether simulated regions elect their leaders quickly, and keep short logs.
        system: the result of ``system_of``, if the caller goes on to use it.

    Raises:
        UsageError: there is no such bug, or the options do not go together with the cluster.
    """
    system = system or system_of(options)
    if added := [name for feature in FEATURES for name in feature.server_needs(options).nemeses]:
        options = dataclasses.replace(options, nemesis=(*options.nemesis, *added))
    if options.bug is not None and options.bug not in BUGS:
        raise unknown_name("bug", options.bug, BUGS)
    proxy = Proxy() if needs_setup(options.nemesis, Setup.PROXY) else None  # it costs time
    if options.hosts and options.cluster_choice.in_kubernetes:
        raise UsageError("on Kubernetes the nodes are found by their labels: omit --hosts")
    zones = Zones.of(options.zones, options.round_trips, options.client_zone)
    if zones and options.cluster_choice.kind not in ("sim", "docker"):
        raise UsageError("--zones needs --cluster sim or --cluster docker")
    cluster = system.make_cluster(options, proxy, functools.partial(_tikv_cluster, options, zones, quick_elections))
    if options.hosts:
        cluster = _with_hosts(options, cluster)
    return system.wrap_cluster(options, proxy, cluster)


def _with_hosts(options: RunOptions, cluster: Cluster) -> Cluster:
    if options.hosts == UNNAMED_HOSTS:
        raise UsageError("this run had a hosts file, which a run folder cannot name: give --hosts again")
    if not isinstance(cluster, ExternalCluster):
        raise UsageError(f"--hosts needs {RUNNING}")
    return ClusterWithHosts(cluster, read_hosts(Path(options.hosts)), Path(options.hosts))


def _tikv_cluster(options: RunOptions, zones: Zones | None, quick_elections: bool, proxy: Proxy | None) -> Cluster:
    match options.cluster_choice.kind:
        case "sim":
            bugs = frozenset({options.bug} if options.bug else ())
            streams = Streams(options.seed).below("cluster", *(["timing", options.timing] if options.timing else []))
            return SimCluster(
                streams, options.nodes, bugs, options.latency, deep=quick_elections, zones=zones, settings=options.set
            )
        case "docker":
            return _in_docker(options, proxy, zones)
        case "k8s":
            return _in_kubernetes(options, proxy)
        case "none":
            return ExternalCluster("", options.used_library, proxy)
        case _:  # it refuses all URLs but those of PD
            return ExternalCluster(options.cluster, options.used_library, proxy, _access_of(options))


def _access_of(options: RunOptions) -> Access:
    if not options.hosts or options.hosts == UNNAMED_HOSTS:
        return Access.of(options)
    access = Access.of(options).knowing(read_hosts(Path(options.hosts)).names())
    require_access(options.used_library, access)
    return access


def without_engine(say: Callable[[str], None]) -> contextlib.AbstractContextManager[None]:
    """Plan a dry run within this block: it needs no engine, and changes none. ``say`` receives what was assumed."""
    return dry_run(functools.cache(say))  # ``offer_of`` and ``plan_run`` both make a cluster


def _in_docker(options: RunOptions, proxy: Proxy | None, zones: Zones | None) -> Cluster:
    def new(servers: DockerOptions) -> in_docker.DockerCluster:
        servers = dataclasses.replace(servers, subnet=current_slot().own_subnet(servers.subnet))
        if is_dry_run() and not probed("engine answers", in_docker.engine_answers):
            say_assumed(ASSUMED)
            return AssumedDockerCluster(servers, options.used_library, options.releases[1:])
        return in_docker.DockerCluster.new(servers, "", options.used_library, options.releases[1:])

    of_checks = {setup for feature in FEATURES for setup in feature.server_needs(options).setups}
    if options.docker is None:
        cluster = in_docker.DockerCluster.existing(options.cluster_choice.place, options.used_library)
    else:
        has_disk_fault = any(kind_row(fault.kind).disk for fault in options.faults or ())
        disks = options.docker.disks or has_disk_fault or any(map(needs_disks, options.nemesis))
        servers = dataclasses.replace(options.docker, disks=disks)
        cluster = new(servers)
        if not disks and Setup.DISKS in of_checks and cluster.shares_machine and not loop_disk.why_no_disks():
            cluster = new(dataclasses.replace(servers, disks=True))
        cluster.set_up_for(needs_of(options))
        if Setup.BACKUP_FOLDER in of_checks:
            cluster.backups.enable(shares_machine=cluster.shares_machine)
        cluster.memory.joining = int(needs_setup(options.nemesis, Setup.JOINING_STORE))
        cluster.memory.restarts = bool(options.has_own_steps) or restarts_servers(options.nemesis)
        if options.preload:
            settings, replicas = cluster.setup.settings_of_stores(), min(replicas_of(servers), servers.kv)
            cluster.memory.preloaded = cluster.preloader.plan(Preload.of(options.preload), settings, replicas)
        if options.uses_library and not options.uses_raw and cluster.setup.serves_only_raw_keys():
            raise UsageError(f"{servers.files_of('tikv')} {ONLY_RAW_KEYS}")
    cluster.api.use_keys_of(Access.of(options))
    cluster.client_links.proxy = proxy
    if cluster.layout.options.tidb and not cluster.shares_machine:  # only the proxy follows the tunnel to the engine
        cluster.client_links.use_proxy()
    cluster.needs_failpoints = needs_setup(options.nemesis, Setup.FAILPOINTS)
    cluster.needs_clocks = changes_clocks(options.nemesis)
    cluster.needs_relay = needs_setup(options.nemesis, Setup.RELAY) or Setup.RELAY in of_checks
    cluster.keeps_drift = options.faults is not None or bool(RowOptions.read(options).rows)
    return cluster.in_zones(zones)


def needs_of(options: RunOptions) -> RunNeeds:
    """Return the facts that decide how a run configures its TiKV stores.

    They say whether it has stale reads, clock drift, store outages or churn, and give the seed of varied settings.
    """
    traits = traits_of(WORKLOADS[options.workload]) if options.workload in WORKLOADS else Traits()
    reads_replicas = "stale" in traits.own_modes or READ_REPLICAS in traits.needs
    return RunNeeds(
        stale_reads=options.read_from in ("stale", "safe-ts", MIXED) or reads_replicas,
        drift=needs_setup(options.nemesis, Setup.DRIFT),
        store_faults=takes_stores_away(options.nemesis),
        seed=options.seed if DeepOptions.read(options).vary_settings else None,
        churn=needs_setup(options.nemesis, Setup.CHURN),
        raft_faults=needs_setup(options.nemesis, Setup.RELAY),
        outages=needs_setup(options.nemesis, Setup.IDLE_REGIONS),
        only_new=options.only_new,
        of_checks={
            why: settings for feature in FEATURES for why, settings in feature.server_needs(options).settings.items()
        },
        later_version="".join(options.releases[1:]),
    )


def timers_for(options: RunOptions) -> Timers:
    """Return the timers that a new cluster in Docker, or a simulated one, will have. It needs no engine."""
    if options.docker:
        return ClusterSetup(options.docker, RunNeeds()).timers()
    simulated = SimCluster(Streams(options.seed), deep=DeepOptions.read(options).deep, settings=options.set)
    return facilities_of(simulated).timers()


def settings_of(options: RunOptions) -> list[str]:
    """Return the random TiKV settings that ``--vary-settings`` gives a run, as lines of TOML; empty without Docker."""
    return StoreSetup(options.docker, needs_of(options)).varied() if options.docker else []


def _in_kubernetes(options: RunOptions, proxy: Proxy | None) -> Cluster:
    if not options.image:
        raise UsageError(
            f"{options.cluster} comes from a file, not from --cluster: give --image to confirm a run there"
        )
    return KubernetesCluster(options, proxy)


def faults_on_hosts(path: str, names: Sequence[str] | None) -> tuple[str, ...]:
    """Validate the names of ``--nemesis`` against a hosts file; return them with a prefix on the file's own faults.

    Raises:
        UsageError: the file is wrong, or the faults are not named one by one.
    """
    own = read_hosts(Path(path)).faults
    if taken := [name for name in own if name in (*NEMESES, ALL, NONE)]:
        raise UsageError(f"{path}: [faults.{taken[0]}] has the name of one of quorumquake's faults: choose another")
    if names is None or any(name in SETS and name not in own for name in names):
        some = ",".join(own or ("partition", "kill", "pause"))
        raise UsageError(f"with --hosts, name each fault that you allow, such as --nemesis {some}")
    others = [name for name in names if name not in NEMESES]
    require_nemeses(others, SETS, own)
    require_names("nemesis", others, [*own, *NEMESES])  # such as -NAME
    return tuple(OWN + name if name in own else name for name in names)


def why_unsupported(workload: Workload | type[Workload], cluster: Cluster) -> str:
    """Return why a workload, or its class, cannot run on this cluster; empty if it can."""
    capabilities = cluster.capabilities()
    found = [capabilities.get(need, _UNLISTED.get(need, _NO_SERVICE)) for need in traits_of(workload).needs]
    return next((capability.reason for capability in found if not capability.available), "")
