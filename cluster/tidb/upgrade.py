"""Upgrades TiDB after the stores, as TiUP does: between ``/upgrade/start`` and ``/upgrade/finish``.

Between these two requests, TiDB pauses the users' DDL jobs, so that a new release can change its system tables.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final, override

import httpx

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.hosts.servers import Server
from quorumquake.cluster.sql.connection import SqlError
from quorumquake.cluster.tidb.start import read_version
from quorumquake.cluster.tikv.cluster import TikvCluster
from quorumquake.cluster.tikv.upgrade import NodeUpgrades, Parts
from quorumquake.harness.config.roles import ROLES
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import until

_REQUEST_S: Final = 15.0  # TiDB itself waits 10 s for the owner of DDL
_ACCEPT_S: Final = 30.0  # for one of the servers to accept a request


class UpgradesWithTidb(NodeUpgrades):
    """Upgrades the nodes of a cluster that has TiDB servers. The arguments are those of ``NodeUpgrades``."""

    def __init__(self, cluster: TikvCluster, tag: str, replace: Callable[[str, str], Awaitable[None]]) -> None:
        super().__init__(cluster, tag, replace)
        self._access = cluster.access
        self._tidbs = cluster.servers.of("tidb")
        self._may_be_paused = False

    @override
    async def why_not_now(self) -> str:
        versions = await asyncio.gather(*map(self._version_at_work, self._tidbs))
        down = [server.name for server, version in zip(self._tidbs, versions, strict=True) if not version]
        return await super().why_not_now() or (f"{', '.join(down)} must serve first" if down else "")

    @override
    async def upgrade(self, name: str) -> Evidence:
        """Upgrade a node. DDL resumes after the last TiDB, and after one that fails, because the upgrade then stops."""
        evidence = await super().upgrade(name)
        is_over = name == self._tidbs[-1].name or not evidence.verified
        if is_over and (problem := await self.heal()) and evidence.verified:
            return Evidence(verified=False, measured=evidence.measured | {"why": problem})
        return evidence

    @override
    async def heal(self) -> str:
        """Let DDL resume. PD keeps the pause, so it would outlast every TiDB, and be in the kept data of a run."""
        if not self._may_be_paused:
            return ""
        for server in self._tidbs:  # an interrupted step may have stopped the only one
            with contextlib.suppress(EnvironmentFailure):
                await server.order("start")
        problem = await self._announce("finish")
        self._may_be_paused = bool(problem)
        return problem and f"DDL stays paused, because {problem}"

    @override
    async def _hand_over(self, node: Server, parts: Parts) -> None:
        if node not in self._tidbs:
            await super()._hand_over(node, parts)
            return
        self._may_be_paused = True  # TiDB pauses before it answers, also with an error
        if problem := await self._announce("start"):  # TiDB ignores a repetition
            raise EnvironmentFailure(problem)
        parts.end("pause DDL")

    @override
    async def _version_at_work(self, node: Server) -> str:
        if node not in self._tidbs:
            return await super()._version_at_work(node)
        with contextlib.suppress(SqlError, TimeoutError):
            return await read_version(node) if await node.answers() else ""
        return ""

    async def _announce(self, event: str) -> str:
        """Send ``/upgrade/EVENT`` to one TiDB after the other until one accepts it; return the problem if none does."""

        async def send() -> str:
            problem = ""
            for server in self._tidbs:
                url = self._access.url(f"{server.host.address}:{ROLES['tidb'].status_port}", f"/upgrade/{event}")
                try:
                    answer = await http.post(url)
                except httpx.HTTPError as error:
                    problem = str(error) or type(error).__name__
                    continue
                if answer.is_success:
                    return ""
                problem = answer.text.strip()[:200]
            return f"no TiDB accepts /upgrade/{event}: {problem}"

        async with self._access.http_client(_REQUEST_S) as http:
            return await until(send, lambda problem: not problem, _ACCEPT_S)
