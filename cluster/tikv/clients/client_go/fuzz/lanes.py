"""Runs the programs of ``quorumquake fuzz`` in lanes, and remembers which ones ran last."""

import asyncio
from abc import ABC, abstractmethod
from collections import Counter, deque
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from quorumquake.cluster.connections.tunnels import go_environment
from quorumquake.cluster.tikv.access import Access
from quorumquake.harness.core.known import without_numbers
from quorumquake.harness.records.fuzz.steps import Program, StepOutcome, Trace
from quorumquake.harness.system.aio import all_of

_FAILURES_IN_A_ROW: Final = 2  # tolerated for each lane
_FAILURES_UNDER_FAULTS: Final = 10
_RECOVERY_S: Final = 5.0  # the pause after a failure
_REMEMBERED: Final = 5  # ended programs for each lane; they cover the seconds until a crash is noticed


class Lanes(ABC):
    """Each lane runs one fuzz program at a time, below a key prefix of its own.

    Attributes:
        borders: where regions must begin.
        errors: why programs did not run to their end, and how often.
        has_crashed: whether client-go has ended by itself during a program.
        failure: why no more programs can run; empty as long as they can.
        expects_faults: whether the cluster may be unavailable for most of a minute.
    """

    def __init__(self, prefix: str, lanes: int) -> None:
        self._prefixes = [f"{prefix}{lane:03}/" for lane in range(lanes)]
        self._in_a_row = 0
        self._running: dict[str, Program] = {}  # by lane, the oldest first
        self._ended: deque[Program] = deque(maxlen=_REMEMBERED * lanes)
        self._is_aborted = False
        self.borders: list[bytes] = []
        self.errors: Counter[str] = Counter()
        self.has_crashed = False
        self.failure = ""
        self.expects_faults = False

    def connect(self, addresses: Sequence[str], access: Access, log: Path) -> None:
        """Store PD's addresses, the access options and the log file. Each process connects at its first program."""
        self._arguments = [*access.words(), ",".join(addresses)]
        self._environment = go_environment(addresses[0])
        self._log = log

    async def run(self, programs: Sequence[Program], must_stop: Callable[[], bool]) -> list[Trace | None]:
        """Run the fuzz programs concurrently until ``must_stop()``; return each one's trace, or None if unfinished."""
        traces: list[Trace | None] = [None] * len(programs)
        waiting = iter(enumerate(programs))

        async def work(lane: str) -> None:
            for i, program in waiting:
                if must_stop() or self.failure or self._is_aborted:
                    return
                self._running[lane] = program
                answer = await self._ask(lane, program)
                self._ended.append(self._running.pop(lane))
                self._in_a_row = self._in_a_row + 1 if isinstance(answer, str) else 0
                if not isinstance(answer, str):
                    traces[i] = Trace(program, answer)
                    continue
                self.errors[without_numbers(answer)] += 1
                if self._in_a_row >= self._most_failures() and not self._is_aborted:
                    self.failure = self.failure or f"the cluster does not run programs: {answer}"
                elif self.expects_faults:
                    await asyncio.sleep(_RECOVERY_S)

        await all_of(map(work, self._prefixes))
        return traces

    def _most_failures(self) -> int:
        """Return how many programs may fail in a row before the cluster counts as gone."""
        return (_FAILURES_UNDER_FAULTS if self.expects_faults else _FAILURES_IN_A_ROW) * len(self._prefixes)

    def latest_programs(self) -> list[Program]:
        """Return the running programs, the oldest first, and then those that have just ended, the latest first."""
        return list(dict.fromkeys([*self._running.values(), *reversed(self._ended)]))

    @abstractmethod
    async def _ask(self, lane: str, program: Program) -> tuple[StepOutcome, ...] | str:
        """Run a program, and return its outcomes, or why it did not run to its end."""

    @abstractmethod
    def abort(self) -> None:
        """Kill the processes in the middle of their programs, and start no further program."""

    @abstractmethod
    async def close(self) -> None:
        """End all processes."""
