"""Decides whether a baseline is clean enough to measure failures against it, for a drill and for a lab."""

import math
from typing import Final, NamedTuple

from quorumquake.checkers.drill.attempts import Attempts
from quorumquake.checkers.drill.service import Load
from quorumquake.harness.core.text import count

_MOST_UNSERVED: Final = 0.03  # of the payments; a row would charge more than this to its fault
_LOWEST_RATE: Final = 1


class Unserved(NamedTuple):
    """The payments of a baseline at ``rate`` that got no answer, or never began. A conflict is an answer."""

    failed: int
    due: int
    rate: float

    @staticmethod
    def among(payments: Attempts, rate: float, begin: int, end: int) -> Unserved:
        """Count those that were due in a period. All ``payments`` must have been due at this rate."""
        due = Load(payments, rate).service(begin, end).due
        begun = payments.due_in(begin, end)
        has_answer = ~(begun.is_unserved | begun.is_in_doubt)
        return Unserved(due - int(has_answer.sum()), due, rate)

    @property
    def are_too_many(self) -> bool:
        """Whether the figures of a failure would mostly show the baseline."""
        return self.failed > _MOST_UNSERVED * self.due

    @property
    def lower_rate(self) -> float | None:
        """The rate to try next; None if there is none."""
        # An overloaded cluster completes far fewer payments than it could, so they say little about its capacity.
        divisor = 4 if 2 * self.failed > self.due else 2
        return max(math.floor(self.rate / divisor), _LOWEST_RATE) if self.rate > _LOWEST_RATE else None

    def describe(self) -> str:
        """Return a phrase with the numbers."""
        return f"{self.failed:,} of {count(self.due, 'payment')} failed even without a fault"

    def why_no_baseline(self) -> str:
        """Return a phrase with the rate that a drill should try; empty if its failures can be measured."""
        advice = f"try --payments {self.lower_rate}" if self.lower_rate else "check the cluster and its machine"
        return f"{self.describe()}; {advice}" if self.are_too_many else ""
