"""How long a cluster needs after all faults have ended."""

import asyncio
from collections import deque
from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from quorumquake.checkers.invariants import Invariant
from quorumquake.checkers.run.recovery import WINDOW_S, find_slow_recovery, recovery_times
from quorumquake.cluster.api.errors import StoreError
from quorumquake.harness.core.generators import (
    NextOp,
    Wrapper,
    any_of,
    limit,
    marked_final,
    on_nemesis,
    repeat,
    time_limit,
)
from quorumquake.harness.core.interfaces import CheckContext, Checker, Context, Generator, WorkloadOption
from quorumquake.harness.core.op import AWAIT_REPLICAS, OK, Op
from quorumquake.harness.core.text import listed
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.background import SingleKeys
from quorumquake.workloads.parts.base import KEYS, read_share
from quorumquake.workloads.parts.client import TxnClient

ENOUGH: Final = 0.9  # the share of the best throughput of all at which the run ends
FIRST_PAUSE_S: Final = 0.1  # with the planted mistake


class Recovery(SingleKeys):
    """Write and read until the cluster has recovered from all faults, and measure how long that takes."""

    name = "recovery"
    claim = "strict-serializable"
    needs = ("kill",)
    MISTAKES = frozendict({
        "endless-backoff": "The application doubles its pause after every error, and never shortens it again."
    })
    OPTIONS = (
        KEYS,
        read_share(),
        WorkloadOption("max_recovery", 60, "the longest time that recovery may take, in seconds", minimum=1),
    )

    def __init__(self, options: Mapping[str, Any], run_id: str) -> None:
        super().__init__(options, run_id)
        self._pause_s = 0.0
        self._throughput = Throughput()

    async def perform(self, client: TxnClient, f: str, value: Any) -> Any:
        """Run an operation as a transaction. With the mistake ``endless-backoff``, each error doubles a pause."""
        await asyncio.sleep(self._pause_s)
        try:
            return await self.transact(client, f, value)
        except StoreError:
            if self.mistake == "endless-backoff":
                self._pause_s = max(FIRST_PAUSE_S, 2 * self._pause_s)
            raise

    def observe(self, op: Op) -> None:
        """Count the successful operations."""
        if op.type == OK:
            self._throughput.count(op.time)

    def final_operations(self) -> list[tuple[str, Any]]:
        """Return no operations, because the load goes on in ``inspection``."""
        return []

    def inspection(self, work: Generator) -> Generator:
        """Return the generator that continues ``work`` until all replicas and the full throughput are back."""
        most_s = self.options["max_recovery"]
        replicas = limit(repeat(AWAIT_REPLICAS, {"limit_s": most_s}), 1)
        work = time_limit(UntilFull(work, self._throughput), (most_s + 2 * WINDOW_S) * SECOND)
        return any_of(marked_final(work), on_nemesis(replicas))

    def checkers(self) -> list[Checker]:
        """Return the checker of the recovery time, followed by the base class's checkers."""
        return [RecoveryInTime(self.options["max_recovery"]), *super().checkers()]


class RecoveryInTime:
    """Checks that the cluster has recovered ``most_s`` seconds after its last fault."""

    name = "recovery"

    def __init__(self, most_s: int) -> None:
        self._most_s = most_s

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict on whether the cluster recovered in time."""
        find = partial(find_slow_recovery, self._most_s, with_unverified=context.unverified_faults_excuse)
        describe = partial(describe_recovery, with_unverified=context.unverified_faults_excuse)
        return Invariant(self.name, find, describe).check(history, context)


class Throughput:
    """Follows how many operations succeed within ``WINDOW_S``."""

    def __init__(self) -> None:
        self._recent: deque[int] = deque()  # when operations have succeeded
        self._best = 0

    def count(self, time: int) -> None:
        """Count an operation that succeeded at ``time``."""
        self._recent.append(time)
        self._forget(time)
        self._best = max(self._best, len(self._recent))

    def is_full(self, time: int) -> bool:
        """Whether the throughput at ``time`` is nearly as high as it ever was."""
        self._forget(time)
        return len(self._recent) >= ENOUGH * self._best > 0

    def _forget(self, time: int) -> None:
        while self._recent and self._recent[0] <= time - WINDOW_S * SECOND:
            self._recent.popleft()


class UntilFull(Wrapper):
    """Stops as soon as the throughput is full, measured over ``WINDOW_S`` since all replicas were there."""

    def __init__(self, inner: Generator, throughput: Throughput) -> None:
        super().__init__(inner)
        self._throughput = throughput
        self._least: int | None = None  # the first time at which it may stop; None as long as replicas are missing

    def next(self, ctx: Context) -> NextOp:
        """Return the inner generator's next operation; None once the throughput has recovered."""
        measured = self._least is not None and ctx.time >= self._least
        return None if measured and self._throughput.is_full(ctx.time) else self.inner.next(ctx)

    def update(self, op: Op) -> None:
        """Start the measuring window when the nemesis has waited for the replicas; pass each operation on."""
        if op.f == AWAIT_REPLICAS and "evidence" in op.value:
            self._least = op.time + WINDOW_S * SECOND
        super().update(op)


_REACHED: Final = frozendict({
    "success": "the first operation succeeded",
    "throughput": "the throughput was as before",
    "replicas": "all replicas were there",
})


def describe_recovery(history: History, *, with_unverified: bool = False) -> str:
    """Return a sentence on how long each stage of the recovery took after the last fault.

    With ``with_unverified``, faults that were not verified count too.
    """
    times = recovery_times(history, with_unverified=with_unverified)
    took = [(getattr(times, name), reached) for name, reached in _REACHED.items()]
    parts = [f"{ns / SECOND:.1f} s until {reached}" for ns, reached in took if ns is not None]
    return f"after the last fault, it took {listed(parts)}"
