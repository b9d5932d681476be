"""Runs fuzz programs while it watches the servers, so that a crash can be traced to the programs of that moment."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from typing import Final

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.tikv.clients.client_go.interpreter import Interpreters
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.steps import Program, Trace
from quorumquake.harness.history.server_exits import ServerExit

_LOOK_EVERY_S: Final = 1.0


def describe_exit(ended: ServerExit) -> str:
    """Return a sentence on a server's exit, followed by the cause from its log."""
    return " ".join((f"{ended.describe()}.", *ended.evidence))


class WatchedCluster:
    """A cluster with the interpreters that run fuzz programs on it. The first crash of a server ends all programs.

    Attributes:
        crashes: the servers that have crashed, in order.
        suspects: the programs that ran at the first crash, and then those that had ended shortly before.
        failure: any other reason why no more programs can run.
    """

    def __init__(self, cluster: Cluster, interpreters: Interpreters) -> None:
        self.cluster = cluster
        self.interpreters = interpreters
        self.crashes: list[ServerExit] = []
        self.suspects: list[Program] = []
        self.failure = ""
        self._began_ns = time.time_ns()

    async def run(self, programs: Sequence[Program], must_stop: Callable[[], bool]) -> list[Trace | None]:
        """Run programs until ``must_stop()`` or a crash; return each one's trace, or None if it did not end."""
        running = asyncio.ensure_future(self.interpreters.run(programs, lambda: must_stop() or bool(self.failure)))
        try:
            while True:
                done, _ = await asyncio.wait([running], timeout=_LOOK_EVERY_S)
                await self.look()
                if done:
                    self.failure = self.failure or self.interpreters.failure
                    return running.result()
        finally:
            running.cancel()

    async def look(self) -> None:
        """Ask which servers have ended by themselves, and update ``crashes``, ``suspects`` and ``failure``."""
        try:
            exits = await self.cluster.find_exits(self._began_ns) or ()
        except EnvironmentFailure as error:
            self.failure = str(error)
            return
        crashes = [each for each in exits if each.cause == "crash" and not _waits_for_pd(each)]
        if crashes and not self.crashes:
            self.suspects = self.interpreters.latest_programs()
            self.interpreters.abort()  # client-go would send the fatal request to the next leader
        self.crashes = crashes
        for each in exits:
            if each.cause != "crash" and not each.recovered and not _waits_for_pd(each):
                self.failure = describe_exit(each)


def _waits_for_pd(ended: ServerExit) -> bool:
    """Return whether a server has only given up a start, as a store does while PD has no leader."""
    return ended.failed_starts > 0 and not ended.is_hopeless
