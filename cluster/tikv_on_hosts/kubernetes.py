"""TiKV under TiDB Operator: a cluster with hosts whose nodes are found by their labels (docs/kubernetes.md)."""

import asyncio
import contextlib
import os
import time
from collections.abc import Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, ClassVar, Final

from msgspec.structs import replace

from quorumquake.cluster.api import OnStep, ignore_step
from quorumquake.cluster.connections.proxy import Proxy
from quorumquake.cluster.facilities import Facilities
from quorumquake.cluster.hosts.host import ServerProfile
from quorumquake.cluster.hosts.inventory.file import HostsFile, NodeEntry
from quorumquake.cluster.hosts.pods.api import Namespace, Pod
from quorumquake.cluster.hosts.pods.helpers import NAME, Helpers
from quorumquake.cluster.hosts.pods.host import PodHost
from quorumquake.cluster.hosts.pods.job import OWN_POD, OWN_UID, require_rights, rights_of_job
from quorumquake.cluster.hosts.pods.servers import PodInventory
from quorumquake.cluster.tikv.access import MOUNTED, Access
from quorumquake.cluster.tikv.external import ExternalCluster
from quorumquake.cluster.tikv.pd.api import PdError
from quorumquake.cluster.tikv_on_hosts.cluster import ClusterWithHosts
from quorumquake.harness.config.options import RunOptions
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError

_POLL_S: Final = 5.0
_ROLES: Final = ("pd", "tikv")
_V1: Final = "app.kubernetes.io/managed-by=tidb-operator,app.kubernetes.io/component="
_V2: Final = "pingcap.com/managed-by=tidb-operator,pingcap.com/component="

DOWN_S: Final = 120.0  # the run ends if any node is down for this long without a break
REST_S: Final = 60.0  # the Operator is sure to see a member that stays healthy for this long
SPARED_S: Final = 90.0  # a member gets no more faults this long after an outage that no such rest has followed
UNRESTED_S: Final = SPARED_S + DOWN_S  # the run ends this long after such an outage
PD: Final = "PD"  # counts as down if no member answers, so that the Operator sees none as healthy


class _Pods(HostsFile, frozen=True):
    NEEDS_MAJORITY: ClassVar[str] = "which quorumquake never does on Kubernetes"


class KubernetesCluster(ClusterWithHosts):
    """The cluster at ``k8s://NAMESPACE/NAME``. It can plan a run anywhere, but starts only in the Job.

    Implements ``InKubernetes``; without TLS it has no ``secret``.

    Raises:
        UsageError: there is no such cluster.
        EnvironmentFailure: Kubernetes does not answer or refuses.
    """

    def __init__(self, spec: RunOptions, proxy: Proxy | None) -> None:
        namespace, _, name = spec.cluster_choice.place.partition("/")
        self.space = Namespace(namespace, "" if OWN_POD in os.environ else spec.context)
        self._image = spec.image
        with ThreadPoolExecutor(1) as thread:  # the caller may have an event loop
            self.pods = thread.submit(asyncio.run, _find_pods(self.space, name)).result()
        self.cluster_name = _name_in_v1(self.pods[0]) or name
        has_tls = any(pod.volume_at("/var/lib/pd-tls") for pod in self.pods)
        self.secret = (f"{self.cluster_name}-cluster-client-secret", str(MOUNTED)) if has_tls else None
        self._down_times = DownTimes([pod.name for pod in self.pods if pod.role == "pd"])
        self._guard: asyncio.Task[None] | None = None
        file = _Pods(nodes={pod.name: _entry_of(pod) for pod in self.pods})
        url = ",".join(f"{node.advertised}:{node.ports[0]}" for node in file.nodes.values() if node.role == "pd")
        super().__init__(ExternalCluster(f"pd://{url}", spec.client, proxy, Access.of(spec)), file, Path())

    def _inventory_of(self, file: HostsFile, profile: ServerProfile | None) -> PodInventory:
        helpers = Helpers(self.space, self._image, (os.environ.get(OWN_POD, ""), os.environ.get(OWN_UID, "")))
        hosts = {pod.name: PodHost(pod, file.nodes[pod.name], helpers) for pod in self.pods}
        self._pod_nodes = PodInventory(file, hosts, profile or ServerProfile())
        return self._pod_nodes

    def facilities(self) -> Facilities:
        """Return the cluster's optional parts, such as the metrics reader, with ``kubernetes`` set to this cluster."""
        return replace(super().facilities(), kubernetes=self)

    def whereabouts(self) -> str:
        """Return a line with the context, the namespace and the pods that the run will touch."""
        context = self.space.context or "of this pod"
        return f"context {context}, namespace {self.space.name}, pods {', '.join(pod.name for pod in self.pods)}"

    async def start(self, split_keys: Sequence[bytes], on_step: OnStep = ignore_step) -> None:
        """Verify that the Job has the rights for its faults and that all servers run, then connect to the cluster."""
        await require_rights(self.space, rights_of_job(self._needs), f"the service account {NAME}")
        await self.inventory.require_running()
        await super().start(split_keys, on_step)

    async def occupy(self, split_keys: Sequence[bytes], on_step: OnStep = ignore_step) -> None:
        """Reserve the nodes and the regions of the run, and begin to watch how long nodes are down."""
        await super().occupy(split_keys, on_step)
        self._guard = asyncio.create_task(self._watch_health(), name="health watch")

    async def _verify_identity(self) -> None:
        """Verify that PD knows each pod, and adopt the addresses that PD has. Refuse faults with under 3 replicas."""
        assert self._api is not None
        with EnvironmentFailure.wrapping(PdError, "PD does not answer"):
            servers = await self._api.servers()
            replicas = await self._api.replicas()
        nodes: Any = self.hosts_file.nodes
        for name, node in nodes.items():
            own = f"{node.advertised.removesuffix('.svc')}."
            known = [server for server in servers if server.role == node.role and f"{server.address}.".startswith(own)]
            if not known:
                raise UsageError(f"the pod {name} has the labels of {self.cluster_name}, but PD does not know it")
            nodes[name] = replace(node, advertised=known[0].address)
        if replicas < 3 and self._needs:
            raise UsageError(f"with max-replicas = {replicas}, one store is the majority of a region: use no faults")

    async def require_calm(self, targets: Collection[str]) -> None:
        """Raise an EnvironmentFailure if a server is down, or a target is a PD member that needs to recover."""
        for name in targets:
            if reason := self._down_times.why_spared(name, time.monotonic()):
                raise EnvironmentFailure(reason)
        await super().require_calm(targets)

    async def _watch_health(self) -> None:
        """Raise the alarm when a node has been down for too long, whether by a fault or not."""
        while not self.alarm:
            await asyncio.sleep(_POLL_S)
            if reason := self._down_times.note(await self._down(), time.monotonic()):
                self.alarm = f"{reason}, so the run has ended all faults: look after it now"
        self._pod_nodes.servers.given_up = True

    async def _down(self) -> list[str]:
        """Return the nodes that do not run, or that PD reports as down. The Operator uses the same criteria."""
        assert self._api is not None
        down = [name for name, host in self._pod_nodes.pods.items() if not host.serves]
        with contextlib.suppress(Exception):  # the watch must go on
            async with asyncio.timeout(3 * _POLL_S):
                down += [member.name.partition(".")[0] for member in await self._api.members() if not member.healthy]
                stores = await self._api.stores()
                return down + [self._api.name_at(store.address) for store in stores if store.state != "Up"]
        return [*down, PD]

    async def stop(self) -> None:
        """Stop the watch on health, release the nodes, and disconnect from the cluster and from Kubernetes."""
        if self._guard is not None:
            self._guard.cancel()
        try:
            await super().stop()
        finally:
            await self.space.close()

    def describe(self) -> dict[str, Any]:
        """Return the description of the cluster for the report, with the image of each pod."""
        return super().describe() | {"images": {pod.name: pod.container["image"] for pod in self.pods}}


async def _find_pods(space: Namespace, name: str) -> list[Pod]:
    """Return the PD and TiKV pods of the cluster ``name``, by the labels of TiDB Operator v1 or v2.

    The label ``instance`` of v1 can differ from the cluster's name, and several clusters can share it.
    """

    async def find(labels: str, more: str = "") -> list[Pod]:
        found = []
        for role in _ROLES:
            selector = f"{labels}{role}{more}"
            found += [Pod(item, role, selector) for item in await space.find("pods", labelSelector=selector)]
        return [pod for pod in found if pod.container]

    try:
        pods = [pod for pod in await find(_V1) if _name_in_v1(pod) == name]
        pods = pods or await find(_V1, f",app.kubernetes.io/instance={name}")
        found = {pod.name: pod for pod in (*pods, *await find(_V2, f",pingcap.com/cluster={name}"))}
    finally:
        await space.close()
    for role in _ROLES:
        if not any(pod.role == role for pod in found.values()):
            where = f"the namespace {space.name}" + (f" of the context {space.context}" if space.context else "")
            raise UsageError(f"{where} has no pod that TiDB Operator has labelled as {role} of the cluster {name}")
    if len(names := sorted(set(map(_name_in_v1, found.values())) - {""})) > 1:
        raise UsageError(
            f"the clusters {' and '.join(names)} share the label {name}: name one, as in k8s://{space.name}/{names[0]}"
        )
    return [found[pod] for pod in sorted(found)]


def _name_in_v1(pod: Pod) -> str:
    """Return the name of a pod's TidbCluster, after which Operator v1 names its service; empty under v2."""
    name, suffix, _ = pod.raw["spec"].get("subdomain", "").rpartition(f"-{pod.role}-peer")
    return name if suffix and "pingcap.com/cluster" not in pod.raw["metadata"]["labels"] else ""


def _entry_of(pod: Pod) -> NodeEntry:
    """Describe a pod as a node of a hosts file, with the port for clients first.

    Operator v1 calls TiKV's port ``server``. For PD, that is the name of the port for its peers.
    """
    spec: Mapping[str, Any] = pod.raw["spec"]
    ports = sorted(
        pod.container.get("ports", ()), key=lambda port: [port.get("name") != n for n in ("client", "server")]
    )
    if not ports or not spec.get("subdomain") or "podIP" not in pod.raw["status"]:
        raise EnvironmentFailure(f"the cluster is degraded: the pod {pod.name} has no address, name or port")
    host = f"{spec.get('hostname', pod.name)}.{spec['subdomain']}.{pod.raw['metadata']['namespace']}"
    if _V1 in pod.selector:
        host += ".svc"
    numbers = tuple(port["containerPort"] for port in ports)
    return NodeEntry(pod.role, pod.raw["status"]["podIP"], numbers, "", container=pod.name, advertised=host)


class DownTimes:
    """Detects outages that endanger the data of a node. ``members`` are those of PD, and all times are in seconds.

    TiDB Operator v1 deletes a member of PD with its volume if it has not seen it healthy for 5 minutes. It looks only
    every 30 s, so outages with short gaps between them can count as one.
    """

    def __init__(self, members: Collection[str]) -> None:
        self._members = members
        self._down_since: dict[str, float] = {}
        self._unrested: dict[str, tuple[float, float]] = {}  # the first and last time that a member was down

    def note(self, down: Collection[str], now: float) -> str:
        """Take note of the nodes that are down now; return why the run must end, or an empty text."""
        self._down_since = {name: self._down_since.get(name, now) for name in down}
        self._unrested = {name: times for name, times in self._unrested.items() if now - times[1] < REST_S}
        for name in self._members:
            if name in down or (PD in down and name in self._unrested):
                self._unrested[name] = (self._unrested.get(name, (now, now))[0], now)
        reasons = [f"{name} was down for {DOWN_S:g} s" for name, at in self._down_since.items() if now - at >= DOWN_S]
        reasons += [
            f"{name} was down again and again for {UNRESTED_S:g} s"
            for name, (first, last) in self._unrested.items()
            if name in down and last - first >= UNRESTED_S
        ]
        return next(iter(reasons), "")

    def why_spared(self, name: str, now: float) -> str:
        """Return why no fault may hit this node now; empty if one may."""
        if name in self._unrested and now - self._unrested[name][0] >= SPARED_S:
            return f"{name} must first be healthy for {REST_S:g} s, or TiDB Operator may delete it"
        return ""
