"""Rare reads of all accounts beside a load at a fixed rate. Only they can show a wrong total before the audit."""

from collections.abc import Iterator

from quorumquake.harness.core.generators import NextOp, Wrapper, is_taken
from quorumquake.harness.core.interfaces import Context, Generator
from quorumquake.harness.core.op import INVOKE, READ, UNCOUNTED, Op
from quorumquake.workloads.parts.fixed_rate import is_reader


class WholeReads(Wrapper):
    """Adds a read of all accounts every ``every_ns``, one at a time. The last client that reads carries it out.

    Such a read directly follows an operation of the load. So it delays none, and needs no timer of its own.
    """

    def __init__(self, load: Generator, every_ns: int, ids: Iterator[int]) -> None:
        super().__init__(load)
        self._every_ns = self._due = every_ns
        self._ids = ids
        self._last_begun = 0  # the time of the latest operation of the load

    def next(self, ctx: Context) -> NextOp:
        """Return the operation of the load if it has one now, and else the read if that is due."""
        answer = self.inner.next(ctx)
        if is_taken(answer, ctx):
            self._last_begun = ctx.time
        elif self._last_begun >= self._due:
            reader = next(filter(is_reader, reversed(list(ctx.processes))), None)
            if reader is not None and reader in ctx.free:
                self._due = (ctx.time // self._every_ns + 1) * self._every_ns
                value = {"id": next(self._ids), "via": "batch_get", UNCOUNTED: True}
                return Op(-1, ctx.time, ctx.processes[reader], INVOKE, READ, value)
        return answer
