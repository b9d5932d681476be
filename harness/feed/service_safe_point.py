"""Holds back the garbage collection of a cluster that is not ours, for as long as the subscriber needs old versions."""

import asyncio
from collections.abc import Callable
from typing import Final

from quorumquake.cluster.api.errors import StoreError
from quorumquake.cluster.api.feed import ChangeFeed
from quorumquake.harness.feed.connection import FeedStuck
from quorumquake.harness.system.aio import shield

LIFETIME_S: Final = 300
NOTE: Final = (
    "--change-feed sets a service safe point in PD, which holds back the garbage collection of the whole cluster; the "
    f"run advances it and drops it at the end, and after a crash it expires within {LIFETIME_S // 60} minutes"
)


class ServiceSafePoint:
    """The service safe point with the id ``service``. ``warn`` receives a sentence if it cannot be dropped."""

    def __init__(self, store: ChangeFeed, service: str, warn: Callable[[str], None]) -> None:
        self._store = store
        self._service = service
        self._warn = warn
        self._ts = 0
        self._request: asyncio.Task[int] | None = None

    async def move_to(self, ts: int) -> None:
        """Set the service safe point to ``ts``, with a new lifetime. Raises StoreError, or FeedStuck if PD refuses."""
        self._ts = ts
        self._request = asyncio.create_task(self._store.hold_garbage(self._service, ts, LIFETIME_S))
        if (lowest := await shield(self._request)) > ts:
            raise FeedStuck(f"PD has refused the service safe point {ts}, because garbage collection is at {lowest}")

    async def drop(self) -> None:
        """Remove the service safe point from PD, if a request may have set it."""
        if self._request is None:
            return
        await asyncio.gather(shield(self._request), return_exceptions=True)  # a late request would set it again
        try:
            await self._ask_to_drop()
        except StoreError as error:
            self._warn(
                f"cannot drop the service safe point {self._service} ({error}); it expires within {LIFETIME_S} s"
            )
        self._request = None

    async def _ask_to_drop(self) -> None:
        try:
            await self._store.hold_garbage(self._service, self._ts, 0)
        except StoreError:  # Ctrl-C also ends the process of client-go, and the next call starts a new one
            await self._store.hold_garbage(self._service, self._ts, 0)
