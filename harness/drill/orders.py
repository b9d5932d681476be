"""Lets a coroutine give operations to the nemesis, so that they pass its journal and guards, and enter the history."""

from __future__ import annotations

import asyncio
from typing import Final

from quorumquake.harness.core.generators import NextOp, later
from quorumquake.harness.core.interfaces import PENDING, Context
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import MILLISECOND

_POLL_NS: Final = 200 * MILLISECOND


class Orders:
    """A generator of the nemesis that has one operation at a time, and never ends."""

    def __init__(self) -> None:
        self._waiting: Op | None = None
        self._entries: asyncio.Queue[Op] = asyncio.Queue()

    async def carry_out(self, op: Op) -> Op:
        """Return the completion of an operation."""
        self._waiting = op
        await self._entries.get()  # its invocation
        return await self._entries.get()

    def next(self, ctx: Context) -> NextOp:
        """Return the operation that waits, if the nemesis is free."""
        if not ctx.free:
            return PENDING
        op, self._waiting = self._waiting, None
        return later(ctx, ctx.time + _POLL_NS) if op is None else op.replace(time=ctx.time)

    def update(self, op: Op) -> None:
        """Receive an invocation or a completion of the nemesis."""
        self._entries.put_nowait(op)
