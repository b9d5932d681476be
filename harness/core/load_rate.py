"""The rate of a run's load, which a scenario or a user can change while the run goes on.

Generators never look ahead in the changes. So a change gives the same history, whether it was known from the start or
was made at its time.
"""

from bisect import bisect_left, insort
from collections.abc import Iterable

from quorumquake.harness.core.planned import RateChange


class LoadRate:
    """The payments per second, or the operations per second of another workload. None means no limit.

    Attributes:
        first: the rate at the start.
        changes: in the order of time, on the history's clock. Each holds from just after its time.
    """

    def __init__(self, first: float | None, changes: Iterable[RateChange] = ()) -> None:
        self.first = first
        self.changes = list(changes)
        self._now = 0

    @property
    def current(self) -> float | None:
        """The rate at the latest time that ``advance`` or ``change`` has got."""
        return self.at(self._now)

    def advance(self, now: int) -> None:
        """Note the time of the history, for ``current``."""
        self._now = max(self._now, now)

    def change(self, at_ns: int, rate: float) -> None:
        """Set the rate from ``at_ns`` on, which must not be in the past.

        The load follows when its next operation is due at the old rate.
        """
        insort(self.changes, RateChange(at_ns, float(rate)), key=lambda change: change.at)
        self.advance(at_ns + 1)

    def at(self, now: int) -> float | None:
        """Return the rate at a time."""
        made = bisect_left(self.changes, now, key=lambda change: change.at)
        return self.changes[made - 1].rate if made else self.first
