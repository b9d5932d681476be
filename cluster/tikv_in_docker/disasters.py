"""Destroys servers of a cluster in Docker for good, and restarts or replaces the others as a recovery needs.

Only a cluster that exists for one run may get here: nothing is undone, except by its removal.
"""

import asyncio
import contextlib
import json
from collections.abc import Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.tikv.pd.readiness import split_at, wait_for_leader, wait_until_ready
from quorumquake.cluster.tikv.setup.layout import DATA
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import all_of

_UNPLUG: Final = ("ip", "link", "set", "eth0", "down")


class RuinedCluster:
    """The changes of a disaster and of its recovery. All methods raise EnvironmentFailure."""

    def __init__(self, cluster: DockerCluster) -> None:
        self._cluster = cluster
        self._servers = cluster.servers
        self._remaining = cluster.layout  # without the nodes that are given up

    async def unplug(self, nodes: Sequence[str]) -> Evidence:
        """Take these nodes off the network. The data in their send buffers is lost."""
        results = await all_of(self._cluster.hosts[node].run(_UNPLUG) for node in nodes)
        failed = [f"{node}: {result.complaint}" for node, result in zip(nodes, results, strict=True) if result.status]
        return Evidence(not failed, {"unplugged": len(nodes) - len(failed)} | ({"failed": failed} if failed else {}))

    async def kill(self, nodes: Sequence[str]) -> Evidence:
        """Send SIGKILL to these servers at once."""
        return _all_verified("dead", await all_of(map(self._servers.kill, nodes)))

    async def start(self, nodes: Sequence[str]) -> Evidence:
        """Start these servers from their disks, and wait until they accept connections."""
        return _all_verified("running", await all_of(map(self._servers.start, nodes)))

    def give_up(self, nodes: Sequence[str]) -> None:
        """Stop asking these nodes. New clients and restarted servers get only the other members of PD."""
        self._remaining = replace(
            self._remaining, nodes=tuple(node for node in self._remaining.nodes if node.name not in nodes)
        )
        self._cluster.pd_addresses = self._remaining.pd_addresses
        self._cluster.api.ask_only(self._remaining.pd_addresses)

    async def remove_given_up(self) -> None:
        """Remove the containers of the nodes that were given up, and keep their logs."""
        await self._servers.exits.look()  # an exit can be explained only while its container exists
        remaining = {node.name for node in self._remaining.nodes}
        for node in [name for name in self._cluster.hosts if name not in remaining]:
            await self._cluster.remove_host(node)

    async def stored_state(self, member: str) -> str:
        """Return the state in the file ``DR_STATE`` of a member of PD; empty if it has none."""
        with contextlib.suppress(EnvironmentFailure, ValueError, AttributeError):
            content = await asyncio.to_thread(self._cluster.hosts[member].read_file, f"{DATA}/DR_STATE")
            return str(json.loads(content).get("state", ""))
        return ""

    async def restart(self, nodes: Sequence[str], *flags: str) -> None:
        """Kill these servers, and start them from their disks with these further flags. Wait until PD has a leader."""
        await self.kill(nodes)
        await self._servers.exits.look()
        specs = [node for node in self._remaining.nodes if node.name in nodes]
        image_of = {name: host.image for name, host in self._cluster.hosts.items()}
        await all_of(
            self._cluster.replace_host(node.name, image_of[node.name], [*self._remaining.command(node), *flags])
            for node in specs
        )
        await all_of(self._servers[node].order("start") for node in nodes)
        await wait_for_leader(self._cluster.api, self._remaining.pd_addresses, self._servers.watch)

    async def start_anew(self, split_keys: Sequence[bytes]) -> None:
        """Replace all dead servers by empty ones, which form a new cluster with regions at these keys."""
        cluster, layout = self._cluster, self._remaining
        await all_of(cluster.renew_host(node.name, layout.command(node)) for node in layout.nodes)
        ready = partial(wait_until_ready, cluster.api, len(self._servers.of("tikv")), self._servers.watch)
        await self._servers.start_all("pd")
        await wait_for_leader(cluster.api, layout.pd_addresses, self._servers.watch)
        assert cluster.arrangement is not None
        await cluster.arrangement.choose_pd_leader()
        await self._servers.start_all("tikv")
        await ready()
        await cluster.arrangement.place_replicas()
        await split_at(cluster.api, split_keys)
        await ready()


def _all_verified(state: str, results: Sequence[Evidence]) -> Evidence:
    verified = sum(result.verified for result in results)
    return Evidence(verified == len(results), {state: verified})
