"""Chooses the operations whose commits get a deadline, for the fault ``commit-deadline``."""

import asyncio

from quorumquake.harness.core.op import READ, STALE_READ, Op
from quorumquake.harness.system.aio import shield


class CommitDeadlines:
    """Passes the deadline that a fault asks for to the next operation that may write."""

    def __init__(self) -> None:
        self._wanted: dict[asyncio.Future[asyncio.Future[Op]], int] = {}

    async def hurry(self, percent: int) -> Op:
        """Give the next operation that may write a commit deadline; wait for its completion, and return that.

        The deadline is ``percent`` of the usual duration of a commit.
        """
        taken: asyncio.Future[asyncio.Future[Op]] = asyncio.get_running_loop().create_future()
        self._wanted[taken] = percent
        try:
            return await shield(await taken)
        finally:
            del self._wanted[taken]

    def take(self, op: Op, completion: asyncio.Future[Op]) -> int:
        """Return the commit deadline, in percent, that a fault wants for this operation; 0 for none, or for a read.

        The fault that asked receives ``completion``.
        """
        for taken, percent in self._wanted.items():
            if not taken.done() and op.f not in (READ, STALE_READ):
                taken.set_result(completion)
                return percent
        return 0
