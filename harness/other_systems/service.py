"""A run that tests the HTTP service of ``--target``."""

from collections.abc import Callable

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.connections.proxy import Proxy
from quorumquake.cluster.http.service import SERVICE, RemoteService, ServiceCluster
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.harness.config.option_types import ASGI
from quorumquake.harness.config.options import RunOptions
from quorumquake.harness.config.public_mapping import secrets_in
from quorumquake.harness.config.public_options import MAPPING
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.records.traces import TRACEPARENT
from quorumquake.harness.tested_system import SystemUnderTest
from quorumquake.workloads.http import Http
from quorumquake.workloads.parts.registry import traits_of
lazy from quorumquake.cluster.sim.service import SimService


class HttpService(SystemUnderTest):
    """A service above a cluster. The clients send requests to the service, which has transactions of its own."""

    def refuse_workload(self, options: RunOptions, workload: Workload) -> None:
        if SERVICE not in traits_of(workload).needs:
            raise UsageError(f"--target is for the workload http, not for {options.workload}")

    def require_tikv(self, option: str) -> None:
        raise UsageError(f"{option} does not work with --target: the service has transactions of its own")

    def make_cluster(
        self, options: RunOptions, proxy: Proxy | None, make_tikv: Callable[[Proxy | None], Cluster]
    ) -> Cluster:
        if options.cluster_choice.sql:
            raise UsageError("a service uses its SQL database by itself: omit --cluster if you give --target")
        return make_tikv(None)  # the proxy stands between the clients and the service

    def wrap_cluster(self, options: RunOptions, proxy: Proxy | None, cluster: Cluster) -> Cluster:
        target = options.target
        if not target.startswith(ASGI):
            if isinstance(cluster, SimCluster):
                raise UsageError(
                    "a service at a URL cannot use --cluster sim; run it there with --target asgi:MODULE:APP"
                )
            return ServiceCluster(target, RemoteService(target, cluster.clock, proxy), cluster)
        if not isinstance(cluster, SimCluster):
            raise UsageError(f"--target {ASGI}MODULE:APP runs the service in the simulation; it needs --cluster sim")
        streams = Streams(options.seed).below("service")
        service = SimService(target.removeprefix(ASGI), cluster, streams)
        return ServiceCluster(target, service, cluster, secrets_in(options.workload_options.get(MAPPING, "")))

    def start_traces(self, options: RunOptions, workload: Workload, run_id: str) -> str:
        if not isinstance(workload, Http) or workload.service.has_header(TRACEPARENT):
            return ""
        workload.trace_seed = f"{run_id}-{options.seed}-{options.timing}" if options.simulated else run_id
        return workload.trace_seed
