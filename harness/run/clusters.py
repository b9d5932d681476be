"""Makes the cluster that ``--cluster`` names, and the service above it. Nothing is started yet."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
from collections.abc import Callable, Iterator, Sequence
from contextvars import ContextVar
from pathlib import Path
from typing import Final

from quorumquake.cluster.api import READ_REPLICAS, Capability, Cluster
from quorumquake.cluster.api.raw import RAW_KEYS
from quorumquake.cluster.api.zones import Zones
from quorumquake.cluster.facilities import Session
from quorumquake.cluster.hosts.inventory.file import read_hosts
from quorumquake.cluster.proxy import Proxy
from quorumquake.cluster.service import RemoteService, ServiceCluster
from quorumquake.cluster.sim.bugs.catalogue import BUGS
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.cluster.sql.claims import REPEATABLE_READ, level_claim
from quorumquake.cluster.sql.cluster import SqlCluster, identify
from quorumquake.cluster.sql.store import NO_TIMESTAMPS
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.access_check import ONLY_RAW_KEYS
from quorumquake.cluster.tikv.clients.library import require_access
from quorumquake.cluster.tikv.external import ExternalCluster
from quorumquake.cluster.tikv.store_setup import RunNeeds, StoreSetup
from quorumquake.harness.check.one_history import has_tikv_transactions, tests_the_level
from quorumquake.harness.config.database_url import DatabaseUrl
from quorumquake.harness.config.option_types import ASGI, MIXED, NONE
from quorumquake.harness.config.options import RUN, RUNNING, UNNAMED_HOSTS, RunSpec
from quorumquake.harness.core.errors import UsageError, require_names, unknown_name
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.history.faults import OF_DISKS
from quorumquake.nemesis.registry import (
    ALL,
    CLIENT_PARTITION,
    CLOCK,
    CONNECTION_CUT,
    FAILPOINTS,
    NEMESES,
    OWN,
    takes_stores_away,
)
from quorumquake.workloads.parts.registry import WORKLOADS, Traits, judges_only_timestamps, traits_of

_NO_SERVICE: Final = Capability(available=False, reason="it needs a service above the cluster; add --target")
_NO_RAW_KEYS: Final = Capability(available=False, reason="it needs a real TiKV, such as --cluster docker")
_ON_ASSUMPTION: Final[ContextVar[Callable[[str], None] | None]] = ContextVar("on assumption", default=None)


def make_cluster(spec: RunSpec) -> Cluster:
    """Make the cluster of a run.

    Raises:
        UsageError: there is no such bug, or the service does not go together with the cluster.
    """
    if spec.bug is not None and spec.bug not in BUGS:
        raise unknown_name("bug", spec.bug, BUGS)
    proxy = Proxy() if {CONNECTION_CUT, CLIENT_PARTITION} & set(spec.nemesis) else None  # it costs time
    return _with_service(spec, proxy) if spec.target else _cluster_of(spec, proxy)


def _cluster_of(spec: RunSpec, proxy: Proxy | None) -> Cluster:
    if spec.hosts and spec.cluster_choice.in_kubernetes:
        raise UsageError("on Kubernetes the nodes are found by their labels: omit --hosts")
    cluster = _without_hosts(spec, proxy)
    if not spec.hosts:
        return cluster
    if spec.hosts == UNNAMED_HOSTS:
        raise UsageError("this run had a hosts file, which a run folder cannot name: give --hosts again")
    if not isinstance(cluster, ExternalCluster):
        raise UsageError(f"--hosts needs {RUNNING}")
    from quorumquake.cluster.with_hosts import ClusterWithHosts  # noqa: PLC0415 (only needed here)

    return ClusterWithHosts(cluster, read_hosts(Path(spec.hosts)), Path(spec.hosts))


def _without_hosts(spec: RunSpec, proxy: Proxy | None) -> Cluster:
    zones = Zones.of(spec.zones, spec.round_trips, spec.client_zone)
    if zones and spec.cluster_choice.kind not in ("sim", "docker"):
        raise UsageError("--zones needs --cluster sim or --cluster docker")
    match spec.cluster_choice.kind:
        case "sim":
            bugs = frozenset({spec.bug} if spec.bug else ())
            streams = Streams(spec.seed).below("cluster", *(["timing", spec.timing] if spec.timing else []))
            return SimCluster(streams, nodes=spec.nodes, bugs=bugs, latency=spec.latency, deep=spec.deep, zones=zones)
        case "docker":
            return _in_docker(spec, proxy, zones)
        case "k8s":
            return _in_kubernetes(spec, proxy)
        case "sql":
            return SqlCluster(session_of(spec), proxy)
        case "pd" | "unknown":  # it refuses all URLs but its own
            return ExternalCluster(spec.cluster, spec.client, proxy, _access_of(spec))
        case "none":
            return ExternalCluster("", spec.client, proxy)


def _access_of(spec: RunSpec) -> Access:
    if not spec.hosts or spec.hosts == UNNAMED_HOSTS:
        return Access.of(spec)
    access = Access.of(spec).knowing(read_hosts(Path(spec.hosts)).names())
    require_access(spec.client, access)
    return access


@contextlib.contextmanager
def without_engine(say: Callable[[str], None]) -> Iterator[None]:
    """Let a new cluster in Docker be planned meanwhile, even if no engine answers; ``say`` then gets the assumption."""
    token = _ON_ASSUMPTION.set(functools.cache(say))  # planning makes the cluster several times
    try:
        yield
    finally:
        _ON_ASSUMPTION.reset(token)


def _in_docker(spec: RunSpec, proxy: Proxy | None, zones: Zones | None) -> Cluster:
    from quorumquake.cluster.assumed_docker import ASSUMED, AssumedDockerCluster  # noqa: PLC0415 (slow)
    from quorumquake.cluster.tikv_in_docker import DockerCluster, engine_answers  # noqa: PLC0415 (slow)

    if spec.docker is None:
        cluster = DockerCluster.existing(spec.cluster_choice.place, spec.client)
    else:
        disks = spec.docker.disks or any(name in OF_DISKS for name in spec.nemesis)
        options = dataclasses.replace(spec.docker, disks=disks)
        if (say := _ON_ASSUMPTION.get()) and not engine_answers():
            say(ASSUMED)
            cluster = AssumedDockerCluster(options, spec.client, spec.releases[1:])
        else:
            cluster = DockerCluster.new(options, "", spec.client, spec.releases[1:])
        cluster.set_up_for(needs_of(spec))
        if spec.uses_library and not spec.uses_raw and cluster.setup.serves_only_raw_keys():
            raise UsageError(f"{options.kv_config} {ONLY_RAW_KEYS}")
    cluster.api.use_keys_of(Access.of(spec))
    cluster.client_links.proxy = proxy
    cluster.needs_failpoints = FAILPOINTS in spec.nemesis
    cluster.keeps_drift = spec.faults is not None
    return cluster.in_zones(zones)


def needs_of(spec: RunSpec) -> RunNeeds:
    """Return what a run needs of the stores that it creates."""
    traits = traits_of(WORKLOADS[spec.workload]) if spec.workload in WORKLOADS else Traits()
    reads_replicas = "stale" in traits.own_modes or READ_REPLICAS in traits.needs
    return RunNeeds(
        stale_reads=spec.read_from in ("stale", MIXED) or reads_replicas,
        drift=CLOCK in spec.nemesis,
        store_faults=takes_stores_away(spec.nemesis),
        seed=spec.seed if spec.vary_settings else None,
    )


def settings_of(spec: RunSpec) -> list[str]:
    """Return the settings that a run draws for its stores, as lines of TOML."""
    return StoreSetup(spec.docker, needs_of(spec)).varied() if spec.docker else []


def _in_kubernetes(spec: RunSpec, proxy: Proxy | None) -> Cluster:
    from quorumquake.cluster.tikv_in_kubernetes import KubernetesCluster  # noqa: PLC0415 (only needed here)

    if not spec.image:
        raise UsageError(f"{spec.cluster} comes from a file, not from --cluster: give --image to confirm a run there")
    return KubernetesCluster(spec, proxy)


def _with_service(spec: RunSpec, proxy: Proxy | None) -> Cluster:
    """Make the cluster together with the service above it. The proxy stands before the service."""
    if spec.uses_sql:
        raise UsageError("a service uses its SQL database by itself: omit --cluster if you give --target")
    cluster = _cluster_of(spec, None)
    if not spec.target.startswith(ASGI):
        if isinstance(cluster, SimCluster):
            raise UsageError("a service at a URL cannot use --cluster sim; run it there with --target asgi:MODULE:APP")
        return ServiceCluster(spec.target, RemoteService(spec.target, cluster.clock, proxy), cluster)
    if not isinstance(cluster, SimCluster):
        raise UsageError(f"--target {ASGI}MODULE:APP runs the service in the simulation; it needs --cluster sim")
    from quorumquake.cluster.sim.service import SimService  # noqa: PLC0415 (slow, and only needed here)

    streams = Streams(spec.seed).below("service")
    return ServiceCluster(spec.target, SimService(spec.target.removeprefix(ASGI), cluster, streams), cluster)


def faults_on_hosts(path: str, names: Sequence[str] | None) -> tuple[str, ...]:
    """Return the nemeses that ``--nemesis`` names, with the own faults of a hosts file as the nemesis calls them.

    Raises:
        UsageError: the file is wrong, or the faults are not named one by one.
    """
    own = read_hosts(Path(path)).faults
    if taken := [name for name in own if name in (*NEMESES, ALL, NONE)]:
        raise UsageError(f"{path}: [faults.{taken[0]}] has the name of one of quorumquake's faults: choose another")
    if names is None or ALL in names:
        some = ",".join(own or ("partition", "kill", "pause"))
        raise UsageError(f"with --hosts, name each fault that you allow, such as --nemesis {some}")
    require_names("nemesis", [name for name in names if name not in NEMESES], [*own, *NEMESES])
    return tuple(OWN + name if name in own else name for name in names)


def why_unsupported(workload: Workload | type[Workload], cluster: Cluster) -> str:
    """Return why a workload, or its class, cannot run on this cluster; empty if it can."""
    capabilities = cluster.capabilities()
    found = [
        capabilities.get(need, _NO_RAW_KEYS if need == RAW_KEYS else _NO_SERVICE) for need in traits_of(workload).needs
    ]
    lacking = [capability for capability in found if not capability.available]
    return lacking[0].reason if lacking else ""


def for_database(spec: RunSpec, workload: Workload) -> RunSpec:
    """Ask the database what it is, and complete the spec: the server, the level, and locks if the level needs them.

    Raises:
        EnvironmentFailure: the database does not answer.
        UsageError: it cannot do what the run asks for.
    """
    if judges_only_timestamps(workload):
        raise UsageError(f"the workload {spec.workload} has neither `kind` nor `checkers`, so {NO_TIMESTAMPS}")
    if spec.reader and not tests_the_level(workload):
        raise UsageError(f"--reader is for append and rw-register: {spec.workload} must read its own writes")
    if spec.reader and DatabaseUrl.parse(spec.reader).protocol != DatabaseUrl.parse(spec.cluster).protocol:
        raise UsageError("--reader must be the same kind of database as --cluster")
    server, default_level = identify(spec.cluster)
    claim = level_claim(server, spec.isolation or default_level)
    spec = dataclasses.replace(spec, server=server, isolation=claim.level)
    if not has_tikv_transactions(spec):
        for option in (RUN["commit"], RUN["read-from"], RUN["staleness"]):
            if getattr(spec, option.field) != option.off:
                raise UsageError(
                    f"--{option.name} needs TiKV, or TiDB at {REPEATABLE_READ}; this is {server} at {claim.level}"
                )
    must_lock = claim.needs_locks and traits_of(workload).has_transactions
    return dataclasses.replace(spec, locks="pessimistic", added_locks=True) if must_lock and not spec.locks else spec


def session_of(spec: RunSpec) -> Session:
    """Return how the clients of a run use its database. Before ``for_database``, only the URL is known."""
    needs_locks = bool(spec.server) and level_claim(spec.server, spec.isolation).needs_locks
    return Session(
        spec.cluster, spec.server, spec.isolation or "", needs_locks and spec.locks == "pessimistic", spec.reader
    )
