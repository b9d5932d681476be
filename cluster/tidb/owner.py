"""Finds the DDL owner, and makes it resign, through the status ports of the TiDB servers."""

import asyncio
import contextlib
import ssl
from collections.abc import Mapping
from typing import Final

import httpx

from quorumquake.cluster.api import Capability, Evidence
from quorumquake.cluster.api.ddl_owner import RESIGN_OWNER
from quorumquake.cluster.tikv.access import Access
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import cancel_all, until

_ANSWER_S: Final = 1.0  # a frozen server never answers, and a fault may be waiting
_RESIGN_S: Final = 6.0  # TiDB gives PD 5 s for it
_ELECTION_S: Final = 3.0


class TidbOwners:
    """Implements ``cluster.api.ddl_owner.DdlOwners``. ``addresses`` has each status port by its node's name."""

    def __init__(self, addresses: Mapping[str, str], access: Access) -> None:
        self._urls = {node: access.url(address) for node, address in addresses.items()}
        self._access = access
        self._owner: str | None = None

    def offered(self) -> dict[str, Capability]:
        """Return the capability that the resignation needs."""
        return {RESIGN_OWNER: Capability(available=True)} if self._urls else {}

    def ddl_owner(self) -> str | None:
        """Return the owner as of the last ``look``."""
        return self._owner

    async def look(self) -> None:
        """Ask all servers. The first that calls itself the owner counts, so that a frozen one delays nothing."""
        self._owner = await self._find() if self._urls else None

    async def _find(self) -> str | None:
        async with self._access.http_client(_ANSWER_S) as http:
            questions = [asyncio.create_task(self._claim(http, node)) for node in self._urls]
            try:
                for answer in asyncio.as_completed(questions):
                    if owner := await answer:
                        return owner
            finally:
                await cancel_all(questions)
        return None

    async def _claim(self, http: httpx.AsyncClient, node: str) -> str | None:
        with contextlib.suppress(httpx.HTTPError, ssl.SSLError, ValueError, TypeError, KeyError):
            if (await http.get(f"{self._urls[node]}/info")).json()["is_owner"] is True:
                return node
        return None

    async def resign_owner(self, node: str) -> Evidence:
        """Make the owner resign; verified if it is the owner no more, or if no other server could follow it.

        Raises:
            EnvironmentFailure: it refuses, as it does while PD has no leader.
        """
        with EnvironmentFailure.wrapping((httpx.HTTPError, ssl.SSLError), f"{node} did not resign"):
            async with self._access.http_client(_RESIGN_S) as http:
                (await http.post(f"{self._urls[node]}/ddl/owner/resign")).raise_for_status()
        is_alone = len(self._urls) == 1
        after = await until(self._find, lambda owner: bool(owner) and (is_alone or owner != node), _ELECTION_S, 0.1)
        return Evidence(is_alone or after != node, {"owner_before": node, "owner_after": after})
