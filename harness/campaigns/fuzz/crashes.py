"""Finds the fuzz program that crashes a server, and shrinks it.

Each crash costs a new cluster. A restarted server might crash again from its log, or from an earlier program's locks.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from typing import Final

from quorumquake.checkers.store.programs import CRASH, Violation
from quorumquake.harness.campaigns.fuzz.shrink import shrink
from quorumquake.harness.campaigns.fuzz.watched import WatchedCluster
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.steps import Program, StepOutcome, Trace
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.reports.fuzz_result import FuzzFinding

SHRINK_S: Final = 900.0  # enough for some 30 new clusters
REPETITIONS: Final = 2
_EXIT_S: Final = 1.0  # a follower may crash after the program has ended


def shrink_crash(
    crash: ServerExit,
    suspects: Sequence[Program],
    crashes_of: Callable[[Program], Sequence[ServerExit]],
    must_stop: Callable[[], bool],
) -> FuzzFinding | None:
    """Return a finding with the smallest program that causes a crash like ``crash``; None if no suspect does.

    Args:
        crash: the exit of the server that ended the search.
        suspects: the programs to try, the likeliest first.
        crashes_of: runs one program alone on healthy servers, and returns their crashes.
        must_stop: whether to return at once with the smallest program so far.
    """
    deadline = time.monotonic() + SHRINK_S

    def is_over() -> bool:
        return must_stop() or time.monotonic() > deadline

    def crashes_alike(program: Program) -> bool:
        return any(each.likeness == crash.likeness for each in crashes_of(program))

    def fails(program: Program) -> bool:
        return bool(program.steps) and not is_over() and crashes_alike(program)

    culprit = next(filter(fails, suspects), None)
    if culprit is None:
        return None
    program = shrink(culprit, fails)[-1]
    is_cut = is_over()
    again = [crashes_alike(program) for _ in range(REPETITIONS) if not must_stop()]
    return crash_finding(program, crash, sum(again), len(again), is_cut=is_cut)


def crash_finding(
    program: Program, crash: ServerExit, shown: int, repeated: int, *, is_cut: bool = False
) -> FuzzFinding:
    """Return the finding of a program that ran alone when a server crashed."""
    trace = Trace(program, (StepOutcome("info", 0, 0),) * (len(program.steps) + 1))  # the crash takes the outcomes
    violation = Violation(CRASH, (), f"A server crashed while only this program ran: {' '.join(crash.evidence)}.")
    return FuzzFinding(trace, violation, shown, repeated, partly_shrunk=is_cut)


class CrashTrials:
    """Runs one fuzz program at a time, and replaces the cluster after each crash.

    Args:
        create: returns a new cluster that has not started.
        connect: gives the interpreters of a started cluster its addresses.

    Attributes:
        failure: why no more trials can run; empty as long as they can.
    """

    def __init__(self, create: Callable[[], WatchedCluster], connect: Callable[[WatchedCluster], None]) -> None:
        self._create = create
        self._connect = connect
        self._watched: WatchedCluster | None = None
        self.failure = ""

    async def crashes_of(self, program: Program) -> list[ServerExit]:
        """Run a program alone on servers that have never crashed, and return their crashes."""
        try:
            watched = await self._healthy_cluster()
        except EnvironmentFailure as error:
            self.failure = str(error)
            return []
        await watched.run([program], lambda: False)
        if not watched.crashes:
            await asyncio.sleep(_EXIT_S)
            await watched.look()
        return watched.crashes

    async def _healthy_cluster(self) -> WatchedCluster:
        if self._watched is None or self._watched.crashes or self._watched.failure:
            await self.close()
            self._watched = self._create()
            await self._watched.cluster.start(self._watched.interpreters.borders)
            self._connect(self._watched)
        return self._watched

    async def close(self) -> None:
        """End the interpreters and remove the cluster, if there is one."""
        if watched := self._watched:
            self._watched = None
            await watched.interpreters.close()
            await watched.cluster.stop()
