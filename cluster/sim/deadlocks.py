"""Finds deadlocks of pessimistic transactions, as the detector of TiKV does. No fault affects this one."""

from collections.abc import Sequence


class DeadlockDetector:
    """Knows which transaction waits for the locks of which others. Transactions are named by their start_ts."""

    def __init__(self) -> None:
        self._waits_for: dict[int, Sequence[int]] = {}

    def wait(self, waiter: int, holders: Sequence[int]) -> bool:
        """Record which transactions one waits for; return False if this completes a deadlock."""
        self._waits_for[waiter] = holders
        left = list(holders)
        seen = set(holders)
        while left:
            holder = left.pop()
            if holder == waiter:
                return False
            left += (new := [awaited for awaited in self._waits_for.get(holder, ()) if awaited not in seen])
            seen.update(new)
        return True

    def forget(self, waiter: int) -> None:
        """Record that a transaction waits no more."""
        self._waits_for.pop(waiter, None)
