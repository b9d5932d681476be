"""The time in which an outage has the cluster to itself: from the end of the other faults to its own end."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, cast

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.api.faults import Outages
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.fault_table import OUTAGE_KINDS
from quorumquake.nemesis.outage_schedule import calm_ns
from quorumquake.nemesis.schedule import Schedule

_DELAY_NS: Final = 120 * SECOND  # for the other faults to end, and for the injection of an outage


class OutageTurn:
    """Says whose turn it is, and carries out the calm before that outage.

    Args:
        calm_ns: how long the regions rest before an outage.
        prepare: brings the cluster into the state in which they rest.

    Attributes:
        fault_id: the outage whose turn it is; None between outages.
        overtime_ns: how long the faults may go on after the time limit, so that a late outage has its full length.
    """

    def __init__(self, calm_ns: int = 0, prepare: Callable[[], Awaitable[None]] | None = None) -> None:
        self.calm_ns = calm_ns
        self.fault_id: int | None = None
        self.overtime_ns = 0
        self._prepare = prepare
        self._calm: asyncio.Task[None] | None = None

    @staticmethod
    def of(schedule: Schedule, cluster: Cluster) -> OutageTurn:
        """Return the turns for the outages of a schedule."""
        longest_ns = max((fault.duration for fault in schedule.faults if fault.kind in OUTAGE_KINDS), default=0)
        calm = calm_ns(facilities_of(cluster).timers()) if longest_ns else 0
        turn = OutageTurn(calm, lambda: cast("Outages", cluster.faults).prepare_outage(calm / SECOND))
        turn.overtime_ns = longest_ns and longest_ns + calm + _DELAY_NS
        return turn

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
