"""The pods of one cluster, and the faults of their processes. The kubelet decides how long a kill lasts."""

import asyncio
import time
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any, Final, cast

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.hosts.host import STOP_S, ServerProfile, ServerState
from quorumquake.cluster.hosts.inventory.file import HostsFile
from quorumquake.cluster.hosts.inventory.network import remove_rules
from quorumquake.cluster.hosts.inventory.nodes import OF_NETWORKS, Inventory
from quorumquake.cluster.hosts.inventory.servers import InventoryServers
from quorumquake.cluster.hosts.pods.api import Refusal
from quorumquake.cluster.hosts.pods.helpers import own_containers
from quorumquake.cluster.hosts.pods.host import PodHost
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.history.faults import ERROR_IN_FORCE
from quorumquake.harness.history.server_exits import KILLED
from quorumquake.harness.system.aio import until

WAIT_S: Final = 50.0  # the nemesis waits for 60, and then asks again
_PAUSE_S: Final = 0.25


class PodServers(InventoryServers):
    """Implements ``Processes``. ``stop`` deletes the pod.

    Attributes:
        given_up: nothing waits for a server any more.
    """

    given_up = False

    def _pod_host(self, node: str) -> PodHost:
        return cast("PodHost", self._hosts[node])

    async def kill(self, node: str) -> Evidence:
        """Send SIGKILL, or delete the pod if the kubelet would leave the server down for long."""
        host = self._pod_host(node)
        await self[node].state()
        if host.pod.backs_off_long:
            return await self._end(node, grace_s=1)
        if reason := host.pod.why_no_restart:
            raise EnvironmentFailure(f"{node} is not killed: {reason}")
        return await self._end(node, grace_s=None)

    async def stop(self, node: str) -> Evidence:
        """Delete the pod, so that the server gets SIGTERM."""
        await self[node].state()
        return await self._end(node, grace_s=STOP_S)

    async def _end(self, node: str, grace_s: int | None) -> Evidence:
        """Kill a server, or delete its pod if ``grace_s`` is given; verified when its container has ended.

        Only this one exit counts as expected: the server may start again, and crash, before the fault ends.
        """
        host = self._pod_host(node)
        server = self[node]
        before = host.pod
        deadline = time.monotonic() + WAIT_S
        if "running" not in before.status["state"]:
            raise EnvironmentFailure(f"{node} does not run")
        await self._profile.before_order(node, "kill" if grace_s != STOP_S else "stop")
        self._stops.begin(node)
        await server.alone(host.kill if grace_s is None else lambda: host.delete(grace_s))

        def has_ended(state: ServerState) -> bool:
            return state.status == "dead" or host.pod.status.get("containerID") != before.status["containerID"]

        state = await until(server.state, has_ended, deadline - time.monotonic(), _PAUSE_S)
        if not has_ended(state):
            return Evidence(verified=False, measured={"container": "it still runs"})
        self._stops.end(node)
        measured: dict[str, Any] = {"container": before.status["containerID"], "deleted": grace_s is not None}
        if state.status == "dead" and state.exit_code >= 0:
            measured |= {"exit_code": state.exit_code, "graceful": state.exit_code != KILLED}
        return Evidence(verified=True, measured=measured)

    async def start(self, node: str) -> Evidence:
        """Wait until Kubernetes has restarted the server; the evidence is verified once it accepts connections.

        Thus the kubelet's restart delay counts as a part of the fault, not of the recovery.
        """
        host = self._pod_host(node)
        began = time.monotonic()
        while not self.given_up:
            runs = (await self[node].state()).status == "running"
            if runs and "deletionTimestamp" not in host.pod.raw["metadata"] and await self[node].answers():
                self._stops.end(node)
                waited = {"answered_after_ms": round((time.monotonic() - began) * 1000)}
                return Evidence(True, {"address": host.address, "restarts": host.pod.status["restartCount"], **waited})
            if time.monotonic() > began + WAIT_S:
                raise EnvironmentFailure(f"Kubernetes has not started {node} again so far")
            await asyncio.sleep(_PAUSE_S)
        return Evidence(verified=False, measured={"state": "it stays down"})

    async def pause(self, node: str) -> Evidence:
        """Freeze the server; the evidence is verified if it is paused afterwards.

        This first resets our count of the restarts that the pod's liveness probe has caused.
        """
        self._pod_host(node).probe_restarts = 0
        return await super().pause(node)

    async def resume(self, node: str) -> Evidence:
        """Resume the frozen server, and return evidence of whether it runs.

        If Kubernetes has ended it because its liveness probe failed, wait until it has restarted.
        """
        host = self._pod_host(node)
        evidence = await super().resume(node)
        deadline = time.monotonic() + STOP_S
        while not host.probe_restarts and time.monotonic() < deadline and await host.is_being_restarted():
            await asyncio.sleep(_PAUSE_S)  # only now can it react to the kubelet's SIGTERM
            await self[node].state()
        if not host.probe_restarts:
            return evidence
        if not self._lapses[node]:
            evidence.measured.pop(ERROR_IN_FORCE, None)
        back = await self.start(node)
        return Evidence(back.verified, evidence.measured | back.measured | {"restarted_by": "its liveness probe"})


class PodInventory(Inventory):
    """The pods. Only one Job for a cluster can exist, so the run that it holds needs no other reservation."""

    servers: PodServers  # pyright: ignore[reportIncompatibleVariableOverride]

    def __init__(self, file: HostsFile, hosts: Mapping[str, PodHost], profile: ServerProfile) -> None:
        super().__init__(file, Path(), profile, hosts, PodServers)
        self.pods = hosts

    async def reserve(self) -> None:
        """Do nothing: only one Job can exist for a cluster, so its pods need no other reservation."""

    async def residue(self, name: str) -> str:
        """Remove the jobs and rules that an earlier run has left in a pod, and return an empty string.

        A pod without a helper has none, and gets no helper here.
        """
        host = self.pods[name]
        if own_containers(host.pod) and await host.space.may("create", "pods/exec"):
            for job in await host.jobs():
                await host.end_job(job)
            await remove_rules(host)
        return ""

    async def missing_prerequisites(self, name: str, needs: Collection[str]) -> dict[str, str]:
        """Return for the faults in ``needs`` why each cannot work on a pod; an empty text if it can.

        This starts only the helpers that these faults need.
        """
        pod = self.pods[name].pod
        kill = pod.why_no_deletion if pod.backs_off_long else pod.why_no_restart
        found = {"kill": kill, "stop": pod.why_no_deletion, "pause": pod.why_no_pause}
        if any(found.get(need) for need in needs):
            return found
        try:
            return await super().missing_prerequisites(name, set(needs) - {"stop"})
        except Refusal as refusal:
            return dict.fromkeys(OF_NETWORKS, f"it needs an ephemeral container with NET_ADMIN: {refusal}")
