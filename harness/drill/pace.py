"""Follows the payments of a drill until its baseline ends, and lowers their rate if the user has named none."""

from typing import Final

from quorumquake.checkers.drill.attempts import Attempts, NamesAccounts
from quorumquake.checkers.drill.baseline import Unserved
from quorumquake.checkers.drill.recent import Recent
from quorumquake.harness.core.load_rate import LoadRate
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import SECOND, Clock
from quorumquake.harness.records.drill.entries import Lowered

_CHANGE_NS: Final = SECOND  # the next payment at the old rate is due by then, and the load follows the new one


class Pace:
    """Counts as the checker will. With ``is_free``, the rate may be lowered.

    Attributes:
        clock: that of the history; set it when the run begins.
        since: from this time on, all payments are due at ``rate``.
    """

    clock: Clock

    def __init__(self, workload: NamesAccounts, load: LoadRate, *, is_free: bool) -> None:
        assert load.first is not None
        self.rate = load.first
        self.since = 0
        self._load = load
        self._is_free = is_free
        self._recent = Recent(workload)
        self._has_ended = False

    def observe(self, op: Op) -> None:
        """Take an entry of a client."""
        if op.f == "transfer" and not self._has_ended:
            self._recent.observe(op)

    def last(self, length_ns: int) -> tuple[int, int]:
        """Return the period of this length until now, without the payments that are open: a fault may meet those."""
        start = self.clock.now() - length_ns
        return start, max(min(self.clock.now(), self._recent.until), start + length_ns // 2)

    def unserved(self, start: int, end: int) -> Unserved:
        """Count the payments of a period that got no answer."""
        return Unserved.among(self._payments(), self.rate, start, end)

    def may_lower(self, unserved: Unserved) -> bool:
        """Return whether these failures call for a lower rate, and one is allowed."""
        return self._is_free and unserved.are_too_many and unserved.lower_rate is not None

    def is_too_high(self, start: int, length_ns: int) -> bool:
        """Return whether this length has passed since ``start``, and its last such period calls for a lower rate."""
        has_passed = self._is_free and self.clock.now() >= start + length_ns
        return has_passed and self.may_lower(self.unserved(*self.last(length_ns)))

    def lower(self, unserved: Unserved) -> Lowered:
        """Lower the rate, and return the entry for the record."""
        assert unserved.lower_rate is not None
        self.rate, self.since = unserved.lower_rate, self.clock.now() + _CHANGE_NS
        self._load.change(self.clock.now(), self.rate)
        return Lowered(self.since, self.rate)

    def end(self, start: int, end: int) -> list[int]:
        """Stop following the payments. Return the accounts of those that succeeded in a period."""
        self._has_ended = True
        return self._payments().due_in(start, end).served_accounts()

    def _payments(self) -> Attempts:
        payments = self._recent.attempts("transfer")
        return payments.where(payments.due >= self.since)
