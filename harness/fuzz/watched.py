"""Runs fuzz programs while it watches the servers, so that a crash can be traced to the programs of that moment."""

import asyncio
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from quorumquake.checkers.fuzz.requests.judge import OF_OTHER
from quorumquake.cluster.api import Cluster, OnStep, ignore_step
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients.client_go.fuzz.lanes import Lanes
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.records.fuzz.steps import Program, Trace
from quorumquake.reports.fuzz.crash import Crash

_POLL_EVERY_S: Final = 1.0


class Breakdown(NamedTuple):
    """The crash of a server, or a request that a store does not answer. The cluster is of no use afterwards.

    Attributes:
        crash: the server's exit; None if the store hangs.
        trace: the single requests of the program that hangs, or of the last one that ended before a crash.
        of_other: whether the server belongs to the build of ``--against``.
    """

    crash: ServerExit | None
    trace: Trace | None = None
    of_other: bool = False

    def is_like(self, other: Breakdown) -> bool:
        """Return whether both are hangs, or both have the same panic."""
        return (self.crash and self.crash.likeness) == (other.crash and other.crash.likeness)

    def describe(self) -> str:
        """Say what happened, in a sentence without a full stop."""
        if self.crash:
            return self.crash.describe()
        return f"a store{OF_OTHER if self.of_other else ''} did not complete a request"


class WatchedCluster:
    """A cluster with the interpreters that run fuzz programs on it. The first crash of a server ends all programs.

    Attributes:
        crashes: the servers that have crashed, in order.
        suspects: the programs that ran at the first breakdown, and then those that had ended shortly before.
        failure: any other reason why no more programs can run.
    """

    def __init__(self, cluster: Cluster, interpreters: Lanes) -> None:
        self.cluster = cluster
        self.interpreters = interpreters
        self.crashes: list[ServerExit] = []
        self.suspects: list[Program] = []
        self.failure = ""
        self._began_ns = time.time_ns()

    @property
    def breakdowns(self) -> list[Breakdown]:
        """The crashes, or else the hangs. Only single requests can show that a store hangs."""
        return [Breakdown(crash) for crash in self.crashes]

    async def start(self, on_step: OnStep = ignore_step) -> None:
        """Start the cluster, with a region for each lane. Raises EnvironmentFailure."""
        await self.cluster.start(self.interpreters.borders, on_step)

    def connect(self, access: Access, log: Path) -> None:
        """Give the interpreters of the started cluster its addresses."""
        self.interpreters.connect(self.cluster.pd_addresses, access, log)

    async def end_programs(self) -> None:
        """End the processes that run the programs."""
        await self.interpreters.close()

    async def save_logs(self, folder: Path) -> None:
        """Save the logs of the servers."""
        await self.cluster.save_logs(folder)

    async def stop(self) -> None:
        """Stop the cluster, and remove it if it is ours."""
        await self.cluster.stop()

    async def run(self, programs: Sequence[Program], must_stop: Callable[[], bool]) -> list[Trace | None]:
        """Run programs until ``must_stop()`` or a crash; return their traces, with None for an unfinished program."""
        running = asyncio.ensure_future(self.interpreters.run(programs, lambda: must_stop() or bool(self.failure)))
        try:
            while True:
                done, _ = await asyncio.wait([running], timeout=_POLL_EVERY_S)
                await self.poll_exits()
                if done:
                    self.failure = self.failure or self.interpreters.failure
                    return running.result()
        finally:
            running.cancel()

    async def poll_exits(self) -> None:
        """Ask which servers have exited unexpectedly, and update ``crashes``, ``suspects`` and ``failure``."""
        try:
            exits = await self.cluster.find_exits(self._began_ns) or ()
        except EnvironmentFailure as error:
            self.failure = str(error)
            return
        crashes = [
            server_exit for server_exit in exits if server_exit.cause == "crash" and not _waits_for_pd(server_exit)
        ]
        if crashes and not self.crashes:
            self.suspects = self.interpreters.latest_programs()
            self.interpreters.abort()  # client-go would send the fatal request to the next leader
        self.crashes = crashes
        for server_exit in exits:
            if server_exit.cause != "crash" and not server_exit.recovered and not _waits_for_pd(server_exit):
                self.failure = Crash.of(server_exit).sentence


def _waits_for_pd(ended: ServerExit) -> bool:
    """Return whether a server has only given up a start, as a store does while PD has no leader."""
    return ended.failed_starts > 0 and not ended.is_hopeless
