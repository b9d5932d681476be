"""The payments and the reads of a drill as columns. Times are in ns."""

from typing import Any, Final, NamedTuple, Protocol

import numpy as np

from quorumquake.checkers.arrays import calls_of
from quorumquake.checkers.run.write_outages import lacked_service
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.op import DUE, READ, Op
from quorumquake.harness.history.columns import INFO_CODE, OK_CODE
from quorumquake.harness.history.history import History

NEVER: Final = 2**62  # leaves room to add a time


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

    def where(self, mask: Mask) -> Attempts:
        """Return the operations that the mask selects."""
        return Attempts._make(column[mask] for column in self)


def attempts_of(history: History, f: str, workload: NamesAccounts) -> Attempts:
    """Return the operations named ``f`` that had a planned start. The reads of the audit have none."""
    calls = calls_of(history, f)
    ops = list(history.ops_at(calls.invoked))
    is_planned = [type(op.value.get(DUE)) is int and 0 <= op.value[DUE] <= op.time for op in ops]
    calls = calls.where(np.array(is_planned, bool))
    ops = [op for op, is_kept in zip(ops, is_planned, strict=True) if is_kept]
    start = history.time[calls.invoked]
    end = history.time[calls.completed]
    is_ok = calls.outcome == OK_CODE
    is_unserved = np.zeros(len(ops), bool)
    for at in np.flatnonzero(~is_ok).tolist():
        last = history.op(int(calls.completed[at])) if calls.completed[at] >= 0 else ops[at]
        is_unserved[at] = lacked_service(last, int(end[at] - start[at]))
    used = [read if f == READ else written for written, read in map(workload.keys_used_by, ops)]
    width = max(map(len, used), default=1)
    accounts = np.array([(list(keys) * width)[:width] for keys in used], np.int64).reshape(-1, width)
    due, ids, amounts = (np.array([op.value.get(name, 0) for op in ops], np.int64) for name in (DUE, "id", "amount"))
    return Attempts(due, start, end, is_ok, calls.outcome == INFO_CODE, is_unserved, accounts, ids, amounts)
