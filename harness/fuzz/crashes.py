"""Finds the fuzz program that makes a server crash or hang, and shrinks it.

Each crash or hang costs a new cluster, because a restarted server might crash again from its log or from old locks.
"""

import asyncio
import functools
import math
from collections.abc import Callable, Sequence
from typing import Final

from quorumquake.checkers.fuzz.programs import CRASH, Violation
from quorumquake.checkers.fuzz.requests.judge import broken_promise
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.text import count
from quorumquake.harness.fuzz.shortcuts import shortcuts
from quorumquake.harness.fuzz.shrink import shrink
from quorumquake.harness.fuzz.watched import Breakdown, WatchedCluster
from quorumquake.harness.records.fuzz.steps import Program, StepOutcome, Trace
from quorumquake.harness.system import machine_clock
from quorumquake.reports.fuzz.crash import Crash
from quorumquake.reports.fuzz.finding import FuzzFinding

SHRINK_S: Final = 900.0  # enough for some 30 new clusters
REPETITIONS: Final = 2
_EXIT_S: Final = 1.0  # a follower may crash after the program has ended


def find_culprit(
    suspects: Sequence[Program],
    breakdown_of: Callable[[Program], Breakdown | None],
    must_stop: Callable[[], bool],
    *,
    shrinks: bool = True,
    shrink_s: float = math.inf,
) -> FuzzFinding | None:
    """Return a finding with the smallest program that brings a server down; None if no suspect does.

    A slow machine can look like a hang, so a hang counts only if it shows in each repetition.

    Args:
        suspects: the programs to try, the likeliest first.
        breakdown_of: runs one program alone on healthy servers, and returns the breakdown if it is the sought one.
        must_stop: whether to return at once with the smallest program so far.
        shrinks: whether to look for a smaller program than the suspect.
        shrink_s: the time for shrinking. It does not limit the trials of the suspects, nor the repetitions of a hang.
    """
    until = machine_clock.monotonic() + SHRINK_S
    caused: dict[Program, Breakdown] = {}

    def is_over() -> bool:
        return must_stop() or machine_clock.monotonic() >= until

    @functools.cache
    def fails(program: Program) -> bool:
        if program.steps and not is_over() and (breakdown := breakdown_of(program)):
            caused[program] = breakdown
        return program in caused

    program = next(filter(fails, suspects), None)
    if program is None:
        return None
    breakdown = caused[program]
    deadline = machine_clock.monotonic() + shrink_s
    until = min(until, deadline)
    if shrinks:
        guesses = shortcuts(breakdown.trace) if breakdown.trace else ()
        program = shrink(next(filter(fails, guesses), program), fails)[-1]
    is_cut = is_over()
    repetitions = 0 if breakdown.crash and machine_clock.monotonic() >= deadline else REPETITIONS
    again = [bool(breakdown_of(program)) for _ in range(repetitions) if not must_stop()]
    if not breakdown.crash and sum(again) < REPETITIONS:
        return None
    return breakdown_finding(program, caused.get(program, breakdown), sum(again), len(again), is_cut=is_cut)


def breakdown_finding(
    program: Program, breakdown: Breakdown, shown: int, repeated: int, *, is_cut: bool = False
) -> FuzzFinding:
    """Return the finding of a program that ran alone when a server crashed or hung."""
    unknown = (StepOutcome("info", 0, 0),) * (len(program.steps) + 1)  # a crash loses the outcomes
    trace = breakdown.trace or Trace(program, unknown)
    if crash := breakdown.crash:
        facts = Crash.of(crash).facts
        violation = Violation(CRASH, (), f"A server crashed while only this program ran: {facts.message}.", facts=facts)
    else:
        violation = broken_promise(trace.outcomes)
        assert violation is not None
    return FuzzFinding(trace, violation, shown, repeated, partly_shrunk=is_cut)


class CrashTrials:
    """Runs one fuzz program at a time, and replaces the cluster after each breakdown. Always call ``close``.

    Args:
        sought: the breakdown that the programs should cause again.
        create: returns a new cluster that has not started.
        connect: gives the interpreters of a started cluster its addresses.

    Attributes:
        failure: why no more trials can run; empty as long as they can.
    """

    def __init__(
        self, sought: Breakdown, create: Callable[[], WatchedCluster], connect: Callable[[WatchedCluster], None]
    ) -> None:
        self._sought = sought
        self._create = create
        self._connect = connect
        self._watched: WatchedCluster | None = None
        self.failure = ""

    async def seek(
        self,
        suspects: Sequence[Program],
        say: Callable[[str], None],
        must_stop: Callable[[], bool],
        *,
        shrinks: bool,
        shrink_s: float,
    ) -> FuzzFinding | None:
        """Return what ``find_culprit`` finds on new clusters, and then remove the last cluster."""
        loop, effect = asyncio.get_running_loop(), "crashes a server" if self._sought.crash else "makes a store hang"

        def breakdown_of(program: Program) -> Breakdown | None:
            if breakdown := asyncio.run_coroutine_threadsafe(self.breakdown_of(program), loop).result():
                say(f"a program of {count(len(program.steps), 'step')} {effect}")
            return breakdown

        def is_stopped() -> bool:
            return must_stop() or bool(self.failure)

        try:
            return await asyncio.to_thread(
                find_culprit, suspects, breakdown_of, is_stopped, shrinks=shrinks, shrink_s=shrink_s
            )
        finally:
            await self.close()

    async def breakdown_of(self, program: Program) -> Breakdown | None:
        """Run a program alone on healthy servers, and return their breakdown if it is like the sought one."""
        try:
            watched = await self._healthy_cluster()
        except EnvironmentFailure as error:
            self.failure = str(error)
            return None
        await watched.run([program], lambda: False)
        if not watched.crashes:
            await asyncio.sleep(_EXIT_S)
            await watched.poll_exits()
        return next(filter(self._sought.is_like, watched.breakdowns), None)

    async def _healthy_cluster(self) -> WatchedCluster:
        if self._watched is None or self._watched.breakdowns or self._watched.failure:
            await self.close()
            self._watched = self._create()
            await self._watched.start()
            self._connect(self._watched)
        return self._watched

    async def close(self) -> None:
        """End the interpreters and remove the cluster, if there is one."""
        if watched := self._watched:
            self._watched = None
            await watched.end_programs()
            await watched.stop()
