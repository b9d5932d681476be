"""Follows the failures of the probes from sweep to sweep, until they end or prove a stall."""

from dataclasses import dataclass
from typing import Final

from quorumquake.checkers.stalls.promise import Circumstances
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.harness.records.stalls.probes import Attempt, Conditions, Subject, Sweep

LIBRARY_FAILURES: Final = 5  # operations that must begin and fail while direct requests succeed


@dataclass
class Stall:
    """Failed probes of one subject, without progress, an excuse or a change of the faults between them.

    Attributes:
        start, end: the start of the first failed sweep, and the end of the last.
        bound_ns: the bound, or the longest deadline of its attempts.
        counted: the ns that count towards the bound. Doubtful time is subtracted, so a machine that is slow half of the
            time proves nothing, and one hiccup hides nothing.
        doubt: the last reason why time did not count, or why there is no proof.
        proof: the first attempt after the bound that the replicas confirm.
        has_recovered: it ended by progress, and not by a change of the faults or the end of the probes.
    """

    start: int
    end: int
    last: Attempt
    bound_ns: int = 0
    counted: int = 0
    doubt: str = ""
    proof: Attempt | None = None
    has_recovered: bool = False


class StallFinder:
    """Finds stalls in the sweeps, which must come in order. The prober also uses it, to know when a bound has passed.

    Attributes:
        current: the stalls whose probes still fail, by subject.
    """

    def __init__(self, bound_ns: int) -> None:
        self._bound_ns = bound_ns
        self._conditions = Conditions()
        self._ended: list[Stall] = []
        self.current: dict[Subject, Stall] = {}

    def add(self, sweep: Sweep) -> None:
        """Add the next sweep: end the stalls that made progress, and start or extend those that failed."""
        attempts = {attempt.subject: attempt for attempt in sweep.attempts}
        for subject, stall in list(self.current.items()):
            attempt = attempts.get(subject)
            if sweep.conditions != self._conditions:
                self._end(subject)
            elif attempt is None:
                stall.counted -= sweep.end - sweep.start
                stall.doubt = "it could not be probed all the time"
                if stall.counted <= 0:
                    self._end(subject)
            elif _is_progress(stall.last, attempt):
                stall.has_recovered = True
                self._end(subject)
        self._conditions = sweep.conditions
        circumstances = Circumstances(sweep)
        for attempt in sweep.attempts:
            if attempt.error and not attempt.is_late:
                self._add_failure(attempt, sweep, circumstances)

    def is_overdue(self, subject: Subject) -> bool:
        """Return whether the bound has passed for a subject."""
        return subject in self.current and self.current[subject].counted >= self.current[subject].bound_ns

    def found(self) -> list[Stall]:
        """Return the stalls that are proved, and those that outlasted the bound but are in doubt."""
        stalls = [*self._ended, *filter(self._matters, self.current.values())]
        return sorted(stalls, key=lambda stall: stall.start)

    def _add_failure(self, attempt: Attempt, sweep: Sweep, circumstances: Circumstances) -> None:
        if circumstances.excuses(attempt):
            self._end(attempt.subject)
            return
        was_overdue = self.is_overdue(attempt.subject)
        stall = self.current.setdefault(attempt.subject, Stall(sweep.start, sweep.end, attempt))
        stall.end = sweep.end
        stall.last = attempt
        stall.bound_ns = max(stall.bound_ns, attempt.deadline_ms * MILLISECOND or self._bound_ns)
        if doubt := circumstances.doubt(attempt):
            stall.doubt = doubt
            stall.counted = max(stall.counted - (sweep.end - sweep.start), 0)
            return
        stall.counted += sweep.end - sweep.start
        if not was_overdue or stall.counted < stall.bound_ns or stall.proof is not None:
            return
        if doubt := circumstances.doubt_of_replicas(attempt):
            stall.doubt = doubt
        elif attempt.kind != "library" or sum(time >= stall.start for time in attempt.failures) >= LIBRARY_FAILURES:
            stall.proof = attempt

    def _end(self, subject: Subject) -> None:
        if (stall := self.current.pop(subject, None)) and self._matters(stall):
            self._ended.append(stall)

    def _matters(self, stall: Stall) -> bool:
        is_suspected = bool(stall.doubt) and stall.end - stall.start > stall.bound_ns and stall.last.kind != "library"
        return stall.proof is not None or is_suspected


def _is_progress(last: Attempt, attempt: Attempt) -> bool:
    has_new_leader = attempt.kind in ("resolved-ts", "library", "safe-ts") and attempt.node != last.node
    return not attempt.error or attempt.is_late or attempt.mark != last.mark or has_new_leader
