"""Check counters: clients add amounts, and reads return the sum. After Jepsen's ``counter``.

The counter starts at 0. An add that was acknowledged before a read began counts for it. An add that began before the
read completed, but was not acknowledged before the read began, may count or not; a failed add never counts. So a read
must be the sum of the former and some of the latter. All reads are compared with the least and the greatest such sum.
A search with a limit decides whether a value in between is possible, for the last reads first.
If all amounts have one sign, the counter moves one way: a process must not see it go back. If only a later read of
another process does, the verdict is unknown, because Jepsen's checker allows that.

Under eventual consistency an acknowledged add must count only for the final reads.
"""

from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from quorumquake.checkers.arrays import Calls, calls_of, none_follows, running_total
from quorumquake.checkers.collections.final_reads import MAY_LAG, NO_FINAL_READ, NOT_READ, final_reads, unread_adds
from quorumquake.checkers.collections.operations import describe
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.models import EVENTUAL
from quorumquake.checkers.subset_sums import MOST_MOVES, Move, StepBudget, Sums
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import FAIL_CODE, OK_CODE

_STEPS: Final = 50_000  # of all searches together, about a tenth of a second
_STEPS_OF_READ: Final = 20_000


class CounterChecker:
    """The checker of counters. Its time is linear in the number of operations."""

    name = "counter"

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Check that each read returns a possible sum of the adds. The history needs ``CounterEncoder``'s columns."""
        adds, reads = calls_of(history, "add"), calls_of(history, "read")
        adds = adds.where(adds.outcome != FAIL_CODE)
        reads = reads.where(reads.outcome == OK_CODE)
        details = {"adds": len(adds.invoked), "reads": len(reads.invoked)}
        if not len(reads.invoked):
            return Verdict(
                self.name, "unknown", details=details, note="no read of the counter succeeded", shortfall=True
            )
        value = history.fields["amount"][reads.completed]
        note = NOT_READ if none_follows(adds, reads) and not value.any() else ""
        since = reads.invoked
        is_eventual = context.asked == (EVENTUAL,)
        if is_eventual:
            final = final_reads(history, adds, reads)
            since = np.where(final.certain, reads.invoked, -1)
            if not final.certain.any():
                note = NO_FINAL_READ
            elif _Sums(history, adds, reads.where(final.likely), reads.invoked[final.likely]).impossible().any():
                note = MAY_LAG
        sums = _Sums(history, adds, reads, since)

        def explain(at: int) -> Explained:
            read = int(reads.invoked[at])
            low = sums.low[at]
            high = sums.high[at]
            allowed = f"only {low}" if low == high else f"{low} to {high}"
            if low < value[at] < high:
                allowed = f"only some values from {allowed}, and not this one"
            return [read], f"{describe(history, read)} returned {value[at]}, but the adds allow {allowed}."

        evidence = FoundAnomalies()
        evidence.add_all("out-of-bounds", np.flatnonzero(sums.impossible()), explain)
        if not evidence.counts and not is_eventual:
            note = _check_direction(history, adds, reads, evidence) or note
        details["widest"] = int((sums.high - sums.low).max())
        verdict = evidence.verdict(
            self.name, note, details=details, assumed=unread_adds(adds, reads), shortfall=bool(note)
        )
        verdict.models = {EVENTUAL: verdict.valid} if is_eventual else {}
        verdict.note = "" if evidence.counts else note
        return verdict


def _check_direction(history: HistoryLike, adds: Calls, reads: Calls, evidence: FoundAnomalies) -> str:
    """If all adds have the same sign, report reads of one process in which the counter moves the other way.

    Return a note if that happens between any two reads, also of different processes; else an empty string.
    """
    amounts = history.fields["amount"][adds.invoked]
    value = history.fields["amount"][reads.completed]
    if (amounts > 0).any() and (amounts < 0).any():
        return ""
    rank = np.unique(value, return_inverse=True)[1] * (-1 if (amounts < 0).any() else 1)

    def sentence(before: int, after: int) -> str:
        first, second = (f"{describe(history, int(reads.invoked[at]))} returned {value[at]}" for at in (before, after))
        return f"{second} after {first}, but no add takes the counter back"

    process = history.process[reads.invoked]
    line = np.argsort(process, kind="stable")

    def explain(at: int) -> Explained:
        return reads.invoked[line[at : at + 2]].tolist(), f"{sentence(line[at], line[at + 1])}."

    evidence.add_all(
        "out-of-bounds", np.flatnonzero((np.diff(process[line]) == 0) & (np.diff(rank[line]) < 0)), explain
    )
    order = np.argsort(reads.completed)
    ended = np.searchsorted(reads.completed[order], reads.invoked)  # how many reads had ended when each one began
    behind = np.flatnonzero((ended > 0) & (np.maximum.accumulate(rank[order])[ended - 1] > rank)).tolist()
    return sentence(int(order[rank[order[: ended[behind[0]]]].argmax()]), behind[0]) if behind else ""


class _Sums:
    """The sums that each read of a counter may return.

    A read must count the adds that were acknowledged before its position in ``since``.

    Attributes:
        low: the least sum of each read.
        high: the greatest one.
    """

    def __init__(self, history: HistoryLike, adds: Calls, reads: Calls, since: Longs) -> None:
        amount: NDArray[Any] = history.fields["amount"][adds.invoked]
        if np.abs(amount.astype(float)).sum() > 2.0**62:
            amount = amount.astype(object)  # the sums need more than 64 bits
        self._amount = amount
        self._adds = adds
        self._reads = reads
        self._since = since
        self._value = history.fields["amount"][reads.completed]
        self._acknowledged = np.where(adds.outcome == OK_CODE, adds.completed, history.n)
        order = np.argsort(self._acknowledged)
        completed = self._acknowledged[order]
        self._certain = _sums_before(completed, amount[order], since)
        self.low, self.high = (
            self._certain
            + _sums_before(adds.invoked, part, reads.completed)
            - _sums_before(completed, part[order], since)
            for part in (np.minimum(amount, 0), np.maximum(amount, 0))
        )

    def impossible(self) -> Mask:
        """Mark the reads whose value is certainly not a possible sum of the adds."""
        wrong = (self._value < self.low) | (self._value > self.high)
        if (np.abs(self._amount) <= 1).all():
            return wrong
        budget = StepBudget(_STEPS)
        for at in np.flatnonzero((self.low < self._value) & (self._value < self.high))[::-1].tolist():
            if budget.steps <= 0:
                break
            is_open = (self._adds.invoked < self._reads.completed[at]) & (self._acknowledged > self._since[at])
            amounts, times = np.unique(self._amount[is_open], return_counts=True)
            budget.steps -= 30 + len(is_open) // 2_000 + int(times.sum()) // 50 + min(len(amounts), MOST_MOVES)
            if len(amounts) <= MOST_MOVES:
                moves = {
                    Move(0, 1, amount) if amount > 0 else Move(1, 0, -amount): number
                    for amount, number in zip(amounts.tolist(), times.tolist(), strict=True)
                    if amount
                }
                rest = int(self._value[at]) - int(self._certain[at])
                wrong[at] = Sums(moves).contains({0: -rest, 1: rest}, budget, _STEPS_OF_READ) is False
        return wrong


def _sums_before(positions: Longs, amounts: NDArray[Any], ends: Longs) -> NDArray[Any]:
    """Return for each end the sum of the amounts at smaller positions."""
    return running_total(amounts)[np.searchsorted(positions, ends)]
