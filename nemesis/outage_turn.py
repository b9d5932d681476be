"""The time in which an outage has the cluster to itself: from the end of the other faults to its own end."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from quorumquake.harness.core.time import SECOND


class OutageTurn:
    """Says whose turn it is, and carries out the calm before that outage.

    Args:
        calm_ns: how long the regions rest before an outage.
        prepare: brings the cluster into the state in which they rest.

    Attributes:
        fault_id: the outage whose turn it is; None between outages.
    """

    def __init__(self, calm_ns: int = 0, prepare: Callable[[], Awaitable[None]] | None = None) -> None:
        self.calm_ns = calm_ns
        self.fault_id: int | None = None
        self._prepare = prepare
        self._calm: asyncio.Task[None] | None = None

    def has_rested(self) -> bool:
        """Begin the calm unless it has begun, and return whether it is over."""
        if self._prepare is None:
            return True
        if self._calm is None:
            self._calm = asyncio.get_running_loop().create_task(self._rest(self._prepare))
        if self._calm.done():
            self._calm.result()  # an error there is a mistake of the harness
        return self._calm.done()

    async def _rest(self, prepare: Callable[[], Awaitable[None]]) -> None:
        await prepare()
        await asyncio.sleep(self.calm_ns / SECOND)

    def end(self) -> None:
        """End the turn, and a calm that is still under way."""
        if self._calm is not None:
            self._calm.cancel()
        self._calm = None
        self.fault_id = None
