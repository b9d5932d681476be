"""Lets a coroutine give operations to the nemesis, so that they pass its journal and guards, and enter the history."""

import asyncio
from collections.abc import Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from quorumquake.harness.core.generators import NextOp, later
from quorumquake.harness.core.interfaces import PENDING, Context
from quorumquake.harness.core.op import WAIT_FOR, Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.time import MILLISECOND
lazy from quorumquake.nemesis.client import NemesisClient
lazy from quorumquake.nemesis.schedule_generator import ScheduleGenerator

_POLL_NS: Final = 200 * MILLISECOND


class Played(NamedTuple):
    """The outcome of the faults of a row.

    Attributes:
        nodes: the nodes that they have hit.
        repair: the start and the end of the last repair. Both are the end of an instant fault, or of a failed wait.
        why_failed: why a wait, a fault or a repair has failed, which ended all others; empty if none has.
    """

    nodes: list[str]
    repair: tuple[int, int]
    why_failed: str


class Orders:
    """A generator of the nemesis that never ends. It has either a single operation or the faults of one row.

    Attributes:
        next_id: the id of the next fault.
    """

    def __init__(self) -> None:
        self.next_id = 1
        self._waiting: Op | None = None
        self._row: ScheduleGenerator | None = None
        self._entries: asyncio.Queue[Op] = asyncio.Queue()

    def take_ids(self, count: int) -> list[int]:
        """Return ids that no other fault of the run has."""
        self.next_id += count
        return list(range(self.next_id - count, self.next_id))

    async def carry_out(self, op: Op) -> Op:
        """Return the completion of an operation."""
        self._waiting = op
        await self._entries.get()  # its invocation
        return await self._entries.get()

    async def play(self, faults: Sequence[PlannedFault], nemesis: NemesisClient) -> Played:
        """Carry out at least one completed fault, with times from now. They get the ids from ``next_id`` on."""
        ids = self.take_ids(len(faults))
        self._row = row = nemesis.row([replace(fault, id=new) for fault, new in zip(faults, ids, strict=True)])
        entries: list[Op] = []
        try:
            while not (row.is_done and self._entries.empty()):
                entries.append(await self._entries.get())
                if row.failure:
                    nemesis.waits.end_all()
        finally:
            self._row = None
        of_faults = [op for op in entries if op.f != WAIT_FOR] or entries[-1:]
        last = of_faults[-1]
        stops = [op.time for op in of_faults if op.f.startswith("stop-") and op.value["id"] == last.value["id"]]
        return Played(
            nodes=list(
                dict.fromkeys(node for op in entries if op.f != WAIT_FOR for node in op.value.get("targets", ()))
            ),
            repair=(min(stops, default=last.time), last.time),
            why_failed=row.failure,
        )

    def next(self, ctx: Context) -> NextOp:
        """Return the operation that waits or is due, if the nemesis is free."""
        if not ctx.free:
            return PENDING
        op, self._waiting = self._waiting, None
        if op is not None:
            return op.replace(time=ctx.time)
        answer = self._row.next(ctx) if self._row else None
        return answer if isinstance(answer, Op) else later(ctx, ctx.time + _POLL_NS)

    def update(self, op: Op) -> None:
        """Receive an invocation or a completion of the nemesis."""
        if self._row:
            self._row.update(op)
        self._entries.put_nowait(op)
