"""The payments and the reads of a drill as columns. Times are in ns."""

from collections.abc import Sequence
from typing import Any, NamedTuple, Protocol

import numpy as np

from quorumquake.checkers.arrays import calls_of
from quorumquake.checkers.outages.regions import Tried
from quorumquake.checkers.outages.writes import lacked_service
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.op import DUE, FAIL, READ, Op
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History


class NamesAccounts(Protocol):
    """A workload, or its traits."""

    def keys_used_by(self, op: Op, /) -> tuple[list[Any], list[Any]]:
        """Return the accounts that an operation writes, and those that it reads."""
        ...


class Attempts(NamedTuple):
    """Operations that had a planned start, in the order of their real start.

    Attributes:
        end: the time of the completion, or the end of the history if the operation is still open.
        is_unserved: the operation failed for lack of service, and not because of a conflict or a refusal.
        accounts: a row for each operation; a short row repeats its accounts.
        ids, amounts: the id and the amount of a transfer; 0 for a read.
    """

    due: Longs
    start: Longs
    end: Longs
    is_ok: Mask
    is_in_doubt: Mask
    is_unserved: Mask
    accounts: Longs
    ids: Longs
    amounts: Longs

    @property
    def tried(self) -> Tried:
        """The columns that the detector of outages reads."""
        return Tried(self.start, self.end, self.is_ok, self.is_unserved)

    @property
    def touched(self) -> tuple[Longs, Longs]:
        """The positions of the operations and their accounts, in pairs."""
        return np.repeat(np.arange(len(self.accounts)), self.accounts.shape[1]), self.accounts.ravel()

    def where(self, mask: Mask) -> Attempts:
        """Return the operations that the mask selects."""
        return Attempts._make(column[mask] for column in self)

    def due_in(self, begin: int, end: int) -> Attempts:
        """Return the operations that were due in a period."""
        return self.where((self.due >= begin) & (self.due < end))

    def served_accounts(self) -> list[int]:
        """Return the accounts of all operations that succeeded."""
        return self.accounts[self.is_ok].ravel().tolist()


class Attempt(NamedTuple):
    """One row of ``Attempts``."""

    due: int
    start: int
    end: int
    is_ok: bool
    is_in_doubt: bool
    is_unserved: bool
    accounts: list[int]
    id: int
    amount: int


def is_planned(invocation: Op) -> bool:
    """Whether an operation had a planned start. The reads of the audit have none."""
    due = invocation.value.get(DUE)
    return type(due) is int and 0 <= due <= invocation.time


def attempt_of(invocation: Op, failure: Op | None, start: int, end: int, workload: NamesAccounts) -> Attempt:
    """Describe a planned operation. ``failure`` is its last entry; None if it has succeeded."""
    value = invocation.value
    written, read = workload.keys_used_by(invocation)
    return Attempt(
        value[DUE],
        start,
        end,
        is_ok=failure is None,
        is_in_doubt=failure is not None and failure.type != FAIL,
        is_unserved=failure is not None and lacked_service(failure, end - start),
        accounts=read if invocation.f == READ else written,
        id=value.get("id", 0),
        amount=value.get("amount", 0),
    )


def columns_of(attempts: Sequence[Attempt]) -> Attempts:
    """Return the columns of these rows, in their order."""
    width = max((len(attempt.accounts) for attempt in attempts), default=1)
    accounts = np.array([(list(attempt.accounts) * width)[:width] for attempt in attempts], np.int64).reshape(-1, width)
    numbers = (
        np.array([(*attempt[:6], attempt.id, attempt.amount) for attempt in attempts], np.int64).reshape(-1, 8).T.copy()
    )
    (due, start, end), (is_ok, is_in_doubt, is_unserved) = numbers[:3], numbers[3:6].astype(bool)
    return Attempts(due, start, end, is_ok, is_in_doubt, is_unserved, accounts, numbers[6], numbers[7])


def attempts_of(history: History, f: str, workload: NamesAccounts) -> Attempts:
    """Return the operations named ``f`` that had a planned start."""
    calls = calls_of(history, f)
    starts, ends = history.time[calls.invoked].tolist(), history.time[calls.completed].tolist()
    entries = zip(history.ops_at(calls.invoked), calls.completed.tolist(), calls.outcome.tolist(), strict=True)
    found = []
    for (op, completed, outcome), start, end in zip(entries, starts, ends, strict=True):
        if is_planned(op):
            failure = None if outcome == OK_CODE else history.op(completed) if completed >= 0 else op
            found.append(attempt_of(op, failure, start, end, workload))
    return columns_of(found)
