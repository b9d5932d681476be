"""Goes on with the main phase of a run after its time limit.

On a real cluster, an election takes 10 to 20 s. After a short run with many faults, hardly an operation may have
succeeded. Then the main phase goes on with faults at longer intervals. A rolling upgrade may also need more time.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Any, Final

import msgspec

from quorumquake.harness.core.generators import NextOp, Wrapper, any_of, deferred, on_nemesis, phases, sequence
from quorumquake.harness.core.generators import time_limit as limited
from quorumquake.harness.core.interfaces import Context, Generator
from quorumquake.harness.core.op import NEMESIS, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Verdict
from quorumquake.nemesis.client import NemesisClient
from quorumquake.nemesis.registry import NEMESES
from quorumquake.nemesis.schedule import MARGIN_NS, Schedule
from quorumquake.nemesis.upgrade import UPGRADE

CALM_NS: Final = 30 * SECOND  # before each fault, so that the cluster elects its leaders and then serves
CHECK_NS: Final = 5 * SECOND  # between two looks at what the run has shown


def extension(
    work: Generator,
    nemesis: NemesisClient | None,
    schedule: Schedule,
    judge: Callable[[], Verdict],
    say: Callable[[str], object],
) -> Generator:
    """Go on with the main phase until it has shown enough, at most for as long again.

    Args:
        work: the operations of the clients.
        nemesis: injects the faults; None: there are none.
        schedule: the faults of the main phase, and its length.
        judge: judges whether the history so far shows enough, see ``checkers.coverage``.
        say: receives a sentence if the main phase goes on.
    """

    def make() -> Generator:
        verdict = judge()
        if verdict.valid is True:
            return sequence()
        say(f"the run has shown too little so far, and goes on for up to {round(schedule.limit_ns / SECOND)} s")
        parts = [work]
        if nemesis is not None:
            further = nemesis.further(spread_out(schedule, _unproved(verdict.details)))
            if nemesis.in_force():  # a fault could not be undone so far; ``sequence()`` waits until it is
                further = sequence(on_nemesis(phases(nemesis.healing(), sequence())), further)
            parts.append(further)
        return limited(_Until(any_of(*parts), lambda: judge().valid is True), round(schedule.limit_ns))

    return deferred(make)


def until_upgraded(work: Generator, nemesis: NemesisClient, limit_ns: int) -> Generator:
    """Return a main phase that goes on until all nodes are upgraded, at most for as long again.

    The steps themselves do not count for that, because a store may wait for minutes until its leaders have moved.
    """

    def is_over() -> bool:
        return nemesis.upgrade is None or nemesis.upgrade.is_over

    def go_on() -> Generator:
        return sequence() if is_over() else _Until(work, is_over)

    clients = sequence(limited(work, limit_ns), deferred(go_on))
    return _BetweenSteps(any_of(clients, nemesis.generator()), 2 * limit_ns)


def spread_out(schedule: Schedule, first: Collection[str] = ()) -> Schedule:
    """Repeat the faults of a schedule at longer intervals, as many as fit in, beginning with the kinds in ``first``."""
    calm_ns, ended, found = min(CALM_NS, round(schedule.limit_ns) // 2), 0, []
    for fault in sorted(schedule.faults, key=lambda fault: fault.kind not in first):
        start = ended + calm_ns
        if start + fault.duration + MARGIN_NS < schedule.limit_ns:
            number = len(schedule.faults) + len(found) + 1
            found.append(msgspec.structs.replace(fault, id=number, start=start))
            ended = start + fault.duration
    return Schedule(tuple(found), schedule.limit_ns)


def _unproved(coverage: dict[str, Any]) -> set[str]:
    """Return the kinds of the requested faults of which none was verified."""
    lacking = [name for name, seen in coverage.get("faults", {}).items() if not seen["verified"]]
    return {kind for name in lacking for kind in NEMESES[name].kinds}


class _Until(Wrapper):
    """Stops as soon as a condition holds, which it checks now and then."""

    def __init__(self, inner: Generator, holds: Callable[[], bool]) -> None:
        super().__init__(inner)
        self._holds = holds
        self._next_check: int | None = None
        self._over = False

    def next(self, ctx: Context) -> NextOp:
        """Return the next operation."""
        if self._next_check is None:
            self._next_check = ctx.time + CHECK_NS
        if not self._over and ctx.time >= self._next_check:
            self._over = self._holds()
            self._next_check = ctx.time + CHECK_NS
        return None if self._over else self.inner.next(ctx)


class _BetweenSteps(Wrapper):
    """Stops after a time that passes only between the steps of an upgrade."""

    def __init__(self, inner: Generator, limit_ns: int) -> None:
        super().__init__(inner)
        self._limit_ns = limit_ns
        self._origin: int | None = None
        self._step_began: int | None = None

    def next(self, ctx: Context) -> NextOp:
        """Return the next operation."""
        self._origin = ctx.time if self._origin is None else self._origin
        is_over = self._step_began is None and ctx.time >= self._origin + self._limit_ns
        return None if is_over else self.inner.next(ctx)

    def update(self, op: Op) -> None:
        """Take note of the steps. One that could not begin has no targets, and its time counts."""
        super().update(op)
        if op.process == NEMESIS and op.f == UPGRADE:
            if self._step_began is not None and op.value.get("targets"):
                self._limit_ns += op.time - self._step_began
            self._step_began = None if "evidence" in op.value else op.time
