"""Reduces each read of all accounts of a bank to what has changed since the previous one.

Such reads have most of the records of a history, and nearly all repeat. The page restores the unchanged records.
"""

import itertools
import operator
from typing import Any, Final

from quorumquake.checkers.seen import is_record

_FEWEST: Final = 8  # accounts; with fewer, little repeats


class FullReads:
    """The series of reads that returned the same accounts, in the same order, as the first wide read.

    Attributes:
        ops: their numbers in the timeline.
    """

    def __init__(self) -> None:
        self.ops: list[int] = []
        self._previous: list[Any] = []

    def add(self, op: int, records: list[Any]) -> list[Any] | None:
        """Add a read to the series, and return its changed records; None if it does not fit into the series."""
        changed = self._changes(records) if self.ops else _as_first(records)
        if changed is not None:
            self.ops.append(op)
            self._previous = records
        return changed

    def _changes(self, records: list[Any]) -> list[Any] | None:
        if len(records) != len(self._previous):
            return None
        changed: list[Any] = []
        for at in itertools.compress(range(len(records)), map(operator.ne, records, self._previous)):
            record = records[at]
            if not is_record(record) or record[0] != self._previous[at][0]:
                return None
            changed.append(record)
        return changed


def _as_first(records: list[Any]) -> list[Any] | None:
    """Return the records if they can begin a series: they are many, well-formed, and of different accounts."""
    accounts = {record[0] for record in records if is_record(record)}
    return records if len(accounts) == len(records) >= _FEWEST else None
