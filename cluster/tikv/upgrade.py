"""Replaces servers by those of another release, each as TiUP does it.

A member of PD first resigns if it leads. A store first loses the leadership of all its regions. Then the old server is
stopped, and one of the new image takes over its name, its network, its configuration and its data. The next node
waits until a member of PD has loaded the regions, or leaders have returned to a store. Like TiUP, the upgrade goes on
if the leaders do not move in time; the evidence says what was left.
"""

import contextlib
import time
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

import msgspec

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.hosts.servers import Server
from quorumquake.cluster.tikv.cluster import TikvCluster
from quorumquake.cluster.tikv.pd.api import PdError, until_pd
from quorumquake.cluster.tikv.setup.layout import ClusterLayout
from quorumquake.cluster.tikv.setup.versions import ProgramVersion, RunOnce, read_versions, refuse_downgrade
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.history.server_exits import START_S

LOADED_S: Final = 120.0  # for a member of PD to load the regions, as in TiUP
SERVE_S: Final = float(START_S)  # for the new server to start, and for PD to see it at work
LEAST_SERVE_S: Final = 10.0  # of that for PD, because the start may take long
WHOLE_S: Final = 30.0  # for all replicas to catch up


class NodeUpgrades:
    """Upgrades one node after the other.

    Args:
        cluster: the cluster.
        tag: that of the new images.
        replace: gives the stopped server of a node another image.

    Attributes:
        images: the new image of each role.
        versions: what their programs say of themselves.
    """

    def __init__(self, cluster: TikvCluster, tag: str, replace: Callable[[str, str], Awaitable[None]]) -> None:
        self.tag = tag
        self.versions: Mapping[str, ProgramVersion] = {}
        self.images: Mapping[str, str] = {}
        self._servers = cluster.servers
        self._pd = cluster.pd
        self._api = cluster.api
        self._moves = cluster.leader_moves
        self._replace = replace

    async def prepare(self, layout: ClusterLayout, run: RunOnce) -> dict[str, Any]:
        """Read the versions in the old and new images; return the new tag, images, versions and any warning.

        Raises:
            UsageError: it would be a downgrade, or no change.
            EnvironmentFailure: a program of an image does not start.
        """
        old = await read_versions(run, layout)
        self.versions = await read_versions(run, layout, self.tag)
        self.images = {role: layout.image(role, self.tag) for role in old}
        pairs = {role: (old[role], self.versions[role]) for role in old}
        return {
            "to": self.tag,
            "images": layout.images(self.tag),
            "versions": {role: [str(each) for each in pair] for role, pair in pairs.items()},
            "git_hashes": {role: [each.commit] for role, each in self.versions.items() if each.commit},
            "warning": refuse_downgrade(layout, self.tag, pairs),
        }

    async def why_not_now(self) -> str:
        """Return why no server may be stopped now; empty if PD has a leader and all servers and replicas are up."""
        try:
            if await self._api.leader() is None:
                return "PD has no leader just now"
            down = [each.name for each in await self._api.members() if not each.healthy]
            stores = await self._api.stores()
        except PdError:
            return "PD does not answer"
        down += [self._servers.name_at(store.address) for store in stores if store.state != "Up"]
        if down:
            return f"{', '.join(down)} must serve first"
        return "some regions lack replicas" if await self._pd.incomplete_regions() else ""

    async def upgrade(self, name: str) -> Evidence:
        """Upgrade a node, and wait until it serves. The evidence has the seconds that each part took.

        Raises:
            EnvironmentFailure: the old server still runs, or runs again.
            PdError: the same.
        """
        node = self._servers[name]
        parts = Parts()
        measured: dict[str, Any] = {"seconds": parts.seconds, "image": self.images[node.host.role]}
        if node.host.role == "tikv":
            measured |= await self._swap_without_leaders(node, parts)
        else:
            await self._hand_over(node, parts)
            await self._swap(node, parts)
        expected = str(self.versions[node.host.role])

        def is_new(found: str) -> bool:
            return found == expected if expected else bool(found)

        limit_s = max(SERVE_S - parts.seconds["start"], LEAST_SERVE_S)
        version = await until_pd(lambda: self._version_at_work(node), is_new, limit_s)
        parts.end("serve")
        measured["version"] = version or ""
        if not version or expected not in ("", version):
            return Evidence(verified=False, measured={**measured, **await self._explain(node, version or "", expected)})
        if unready := await self._catch_up(node):
            measured["unready"] = unready
        parts.end("catch up")
        if node.host.role == "tikv":
            measured["leaders_back"] = await self._moves.await_leaders(name, measured["leaders_before"])
            parts.end("leaders return")
        return Evidence(verified=True, measured=measured)

    async def heal(self) -> str:
        """Return no problem: PD and the stores keep no state of an upgrade between its steps."""
        return ""

    async def _hand_over(self, node: Server, parts: Parts) -> None:
        """Prepare the others for the stop of a server that is no store."""
        if not (await self._moves.resign(node.name)).verified:
            raise EnvironmentFailure(f"{node.name} still leads PD")
        parts.end("move leaders")

    async def _catch_up(self, node: Server) -> str:
        """Wait until all servers and replicas are up after a node's upgrade; return what is missing, if anything."""
        is_pd = node.host.role == "pd"
        if is_pd and not await until_pd(lambda: self._api.has_loaded_regions(node.host_port), bool, LOADED_S):
            return f"{node.name} has not loaded the regions"
        return await until_pd(self.why_not_now, lambda found: not found, WHOLE_S) or ""

    async def _swap_without_leaders(self, node: Server, parts: Parts) -> dict[str, Any]:
        """Swap a store while PD evicts its leaders; return how many it had before, and when it stopped."""
        try:
            evicted = await self._moves.evict_leaders(node.name, on=True)
            if not evicted.verified:
                raise EnvironmentFailure(f"PD does not evict the leaders of {node.name}")
            left = await self._moves.await_eviction(node.name)
            parts.end("move leaders")
            await self._swap(node, parts)
        finally:
            await self._moves.evict_leaders(node.name, on=False)
        return {**evicted.measured, "leaders_left": left}

    async def _swap(self, node: Server, parts: Parts) -> None:
        """Stop the old server, and start the new release on its files. ``parts`` records how long both steps take."""
        try:
            stopped = await self._servers.stop(node.name)
            if not stopped.verified:
                raise EnvironmentFailure(f"{node.name} did not stop")  # noqa: TRY301 (it may have to start again)
            parts.end("stop")
            await self._servers.exits.look()  # an exit is explained by the log of the old server
            await self._replace(node.name, self.images[node.host.role])
        except Exception:
            await self._servers.start(node.name)
            raise
        with contextlib.suppress(EnvironmentFailure):  # if the host refuses, the server does not serve
            await self._servers.start(node.name)
        parts.end("start")

    async def _version_at_work(self, node: Server) -> str:
        """Return the version that PD knows of a server, once it serves."""
        if node.host.role == "pd":
            found = {each.name: each.version for each in await self._api.members() if each.healthy}.get(node.name, "")
        else:
            up = {each.address: each.version for each in await self._api.stores() if each.state == "Up"}
            found = up.get(node.host_port, "") if await node.answers() else ""
        return found.removeprefix("v")

    async def _explain(self, node: Server, version: str, expected: str) -> dict[str, Any]:
        """Return a dict with the ``state`` of an upgraded server, ``why`` it does not serve, and any crash details."""
        state = (await node.state()).status
        if failing := self._servers.exits.failing.get(node.name):
            found = msgspec.to_builtins(failing)
            if node.host.role != "pd" and await self._api.leader() is None:
                found["cause"] = "other"  # TiKV panics if it starts without a leader of PD
            why = "the kernel kills it for lack of memory" if failing.out_of_memory else "it gives up while it starts"
            return {"state": state, "why": why} | {
                key: found[key] for key in ("cause", "exit_code", "failed_starts", "lines")
            }
        observer = "a client" if node.host.role == "tidb" else "PD"
        if version:
            return {"state": state, "why": f"{observer} still sees the version {version}, not {expected}"}
        return {"state": state, "why": f"{observer} did not see it at work within {SERVE_S:g} s"}


class Parts:
    """Measures the parts of an upgrade, in seconds."""

    def __init__(self) -> None:
        self.seconds: dict[str, float] = {}
        self._since = time.monotonic()

    def end(self, part: str) -> None:
        """Record the seconds since the previous step of an upgrade under the name ``part``, and time the next step."""
        now = time.monotonic()
        self.seconds[part] = round(now - self._since, 3)
        self._since = now
