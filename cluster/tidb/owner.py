"""Finds the DDL owner, and makes it resign, through the status ports of the TiDB servers."""

import asyncio
import contextlib
import ssl
from typing import Final

import httpx

from quorumquake.cluster.api import Capability, Evidence
from quorumquake.cluster.api.ddl_owner import RESIGN_OWNER
from quorumquake.cluster.hosts.servers import Server, Servers
from quorumquake.cluster.tikv.access import Access
from quorumquake.harness.config.roles import ROLES
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import cancel_all, until

_ANSWER_S: Final = 1.0  # a frozen server never answers, and a fault may be waiting
_RESIGN_S: Final = 6.0  # TiDB gives PD 5 s for it
_ELECTION_S: Final = 3.0


class TidbOwners:
    """Implements ``cluster.api.ddl_owner.DdlOwners``."""

    def __init__(self, servers: Servers, access: Access) -> None:
        self._servers = servers
        self._access = access
        self._owner: str | None = None

    def offered(self) -> dict[str, Capability]:
        """Return the capability that the resignation needs."""
        return {RESIGN_OWNER: Capability(available=True)} if self._servers.of("tidb") else {}

    def ddl_owner(self) -> str | None:
        """Return the owner as of the last ``look``."""
        return self._owner

    async def look(self) -> None:
        """Ask all servers. The first that calls itself the owner counts, so that a frozen one delays nothing."""
        self._owner = await self._find() if self._servers.of("tidb") else None

    async def _find(self) -> str | None:
        async with self._access.http_client(_ANSWER_S) as http:
            questions = [asyncio.create_task(self._claim(http, server)) for server in self._servers.of("tidb")]
            try:
                for answer in asyncio.as_completed(questions):
                    if owner := await answer:
                        return owner
            finally:
                await cancel_all(questions)
        return None

    async def _claim(self, http: httpx.AsyncClient, server: Server) -> str | None:
        with contextlib.suppress(httpx.HTTPError, ssl.SSLError, ValueError, TypeError, KeyError):
            if (await http.get(self._url(server, "/info"))).json()["is_owner"] is True:
                return server.name
        return None

    async def resign_owner(self, node: str) -> Evidence:
        """Make the owner resign; verified if it is the owner no more, or if no other server could follow it.

        Raises:
            EnvironmentFailure: it refuses, as it does while PD has no leader.
        """
        with EnvironmentFailure.wrapping((httpx.HTTPError, ssl.SSLError), f"{node} did not resign"):
            async with self._access.http_client(_RESIGN_S) as http:
                (await http.post(self._url(self._servers[node], "/ddl/owner/resign"))).raise_for_status()
        is_alone = len(self._servers.of("tidb")) == 1
        after = await until(self._find, lambda owner: bool(owner) and (is_alone or owner != node), _ELECTION_S, 0.1)
        return Evidence(is_alone or after != node, {"owner_before": node, "owner_after": after})

    def _url(self, server: Server, path: str) -> str:
        return self._access.url(f"{server.host.address}:{ROLES['tidb'].status_port}", path)
