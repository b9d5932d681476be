"""Decides how much of a search's time a failed program deserves. The policy never decides a verdict."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from quorumquake.checkers.fuzz.programs import CRASH, STUCK
from quorumquake.checkers.fuzz.requests.judge import CHANGE
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.system import machine_clock
from quorumquake.reports.fuzz.crash import Crash, as_in_a_run
from quorumquake.reports.fuzz.finding import FuzzFinding

SHRINK_SHARE: Final = 0.25  # of the time of a search


@dataclass(frozen=True)
class ShrinkPolicy:
    """The options by which the verdict will accept or ignore findings.

    Attributes:
        known: the entries of ``--known``.
        only_new: whether the verdict accepts the shipped findings that a trace proves.
        ignores_library: whether the verdict ignores the wrong answers of client-go.
        is_round: whether the programs are a round of ``explore``, whose other rounds wait.
        deadline: when ``explore`` must end, on the monotonic clock.
        saved_s: the unused shrinking time of ``explore``. The round may use it if its own share is smaller.
    """

    known: Sequence[KnownAnomaly] = ()
    only_new: bool = False
    ignores_library: bool = False
    is_round: bool = False
    deadline: float = math.inf
    saved_s: float = 0.0

    def excuses(self, failure: FuzzFinding) -> bool:
        """Return whether the verdict ignores or accepts a failure, whatever its program would shrink to."""
        if (self.only_new and failure.match) or (self.ignores_library and failure.violation.by_library):
            return True
        # Each signature begins with its anomaly. A ``wrong-retry`` may shrink to another anomaly.
        is_final = failure.anomaly == failure.violation.rule
        return is_final and any(entry.describes(name, name) for entry in self._in_force() for name in failure.names)

    def accepts(self, finding: FuzzFinding) -> bool:
        """Return whether an entry of ``--known`` accepts a finding with its present signature."""
        return any(map(finding.is_described_by, self._in_force()))

    def accepts_crash(self, crash: ServerExit) -> bool:
        """Return whether an entry of ``--known`` accepts a crash by its panic, so that no program is sought."""
        return any(entry.describes(CRASH, as_in_a_run(Crash.of(crash).sentence)) for entry in self._in_force())

    def may_wait(self, failure: FuzzFinding) -> bool:
        """Return whether shrinking may wait, and be cut short: only if no shorter program could be accepted."""
        may_be_proved = self.only_new and failure.recognised is not None
        may_be_listed = any(entry.anomaly in (*failure.names, failure.violation.rule) for entry in self._in_force())
        return failure.anomaly == CHANGE or not (may_be_proved or may_be_listed)  # no step is in a change's signature

    def spares_known(self, failure: FuzzFinding) -> bool:
        """Return whether the program of a known bug stays unshrunk, so that other rounds get the time."""
        return self.is_round and self.may_wait(failure)

    def time_for_breakdown(self, left_s: float, *, resembles_known: bool) -> float:
        """Return how long a crash or a hang may be shrunk, if the search has ``left_s`` for shrinking.

        There is no limit if the verdict may accept the shorter program.
        """
        may_be_listed = any(entry.anomaly in (CRASH, STUCK) for entry in self._in_force())
        if may_be_listed or (self.only_new and resembles_known):
            return math.inf
        return min(left_s, self.deadline - machine_clock.monotonic())

    def _in_force(self) -> list[KnownAnomaly]:
        return [entry for entry in self.known if not entry.expired]
