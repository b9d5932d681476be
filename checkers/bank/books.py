"""The history of a bank without versions as integers: its transfers, and a table of the balances in each read."""

import re
from collections.abc import Sequence
from typing import Any, Final

import numpy as np

from quorumquake.checkers.arrays import Calls, calls_of, is_marked_final, rows_of
from quorumquake.harness.core.arrays import Mask
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.history.columns import FAIL_CODE, OK_CODE
from quorumquake.harness.history.interning import NIL, Interner, whole

_REQUEST: Final = {"from", "to", "amount"}
_MOST: Final = 1 << 53  # the largest balance, so that sums stay within 64 bits
_WHOLE: Final = re.compile(r"(0|-?[1-9][0-9]{0,14})(\.0+)?")
_NO_TRANSFER: Final = (NIL, NIL, NIL)
_CELLS: Final = 1 << 22  # of the table, beyond the balances that the reads have


class TotalsEncoder:
    """The ``RowEncoder`` of a bank without versions, with a row for each account that a read returned."""

    name = "bank-totals"
    version = 2
    cumulative = True  # names are numbered as they appear
    fields: tuple[str, ...] = ("source", "target", "amount")
    row_fields: tuple[str, ...] = ("account", "balance")

    def __init__(self) -> None:
        self._names = Interner()
        self._accounts: dict[str, int] = {}

    def encode(self, op: Op) -> tuple[Sequence[int], Sequence[int]]:
        """Return a transfer's (from, to, amount), and a successful read's accounts and balances, as integers.

        ``NIL`` stands for a balance that is nil, and for an amount that is no whole number.

        Raises:
            ValueError: the operation is malformed.
        """
        if not op.is_regular:
            return _NO_TRANSFER, ()
        if op.f == "transfer":
            value = op.value
            if isinstance(value, dict) and value.keys() == _REQUEST:
                return (self._account(value["from"]), self._account(value["to"]), _whole(value["amount"])), ()
            if op.type == INVOKE:
                raise ValueError(f"a transfer has from, to and amount, not {op.value!r:.80}")
            return _NO_TRANSFER, ()
        if op.f != "read":
            raise ValueError(f"a bank has no operation {op.f!r}, only transfer, read")
        if op.type == INVOKE and op.value is not None:
            raise ValueError("the invocation of a read has no value")
        return _NO_TRANSFER, self._balances(op.value) if op.type == OK else ()

    def _account(self, account: Any) -> int:
        """Return the code of an account. 1 and "1" are the same one, because JSON has only texts as keys."""
        name = str(account)
        code = self._accounts.get(name)
        if code is None:
            is_number = "." not in name and _WHOLE.fullmatch(name)
            code = self._accounts[name] = int(name) if is_number else self._names.code(name)
        return code

    def _balances(self, value: Any) -> list[int]:
        found = dict(enumerate(value)) if isinstance(value, list) else value
        if not isinstance(found, dict):
            raise ValueError(f"{value!r:.80} is no map of balances")  # noqa: TRY004 (see Raises)
        rows: list[int] = []
        for account, balance in zip(found, map(whole, found.values()), strict=True):
            if balance is not None and (type(balance) is not int or abs(balance) > _MOST):
                raise ValueError(f"{balance!r:.80} is no balance")
            rows += (self._account(account), NIL if balance is None else balance)
        return rows


def _whole(amount: Any) -> int:
    if type(amount) is int:
        return amount if abs(amount) <= _MOST else NIL
    found = _WHOLE.fullmatch(str(amount))
    return int(found[1]) if found else NIL


class Books:
    """The transfers and some successful reads of a history. Accounts are numbered from 0.

    With ``from_one``, the first balance in a list is that of the account 1.

    Attributes:
        reads: the reads, in the order of their invocations.
        balances: a row for each read and a column for each account; 0 where the read does not have the account.
        shown: whether any read has the account.
        transfers: all transfers, also the failed ones.
        source: the account that each of them takes money from.
        target: the account that gets it.
        amount: how much; never negative, and 0 if the transfer changes nothing.
        unreadable: the transfers that did not fail, and whose amount is no whole number or too large.
        acknowledged: where each transfer was acknowledged; ``history.n`` if it never was.
        first: whether each read ended before any transfer began that did not fail.
        final: whether each read began after every transfer had completed, be it with an unknown outcome.
        may_count_from_one: whether the reads are lists, and the transfers fit accounts that are counted from 1.
    """

    def __init__(self, history: HistoryLike, reads: Calls, *, from_one: bool = False) -> None:
        self.history = history
        self.transfers = transfers = calls_of(history, "transfer")
        is_ok = transfers.outcome == OK_CODE
        tried = transfers.outcome != FAIL_CODE
        self.acknowledged = np.where(is_ok, transfers.completed, history.n)
        # A completion that has the three fields says what the service really did.
        told = is_ok & (history.fields["amount"][transfers.completed] != NIL)
        self._entries = np.where(told, transfers.completed, transfers.invoked)
        source, target, amount = (history.fields[name][self._entries] for name in TotalsEncoder.fields)
        size = np.cumsum(np.where(tried & (amount != NIL), np.abs(amount.astype(float)), 0))
        self.unreadable = transfers.invoked[tried & ((amount == NIL) | (size > 2.0**60))]

        owner, self._rows = rows_of(history, reads.completed)
        shown = history.rows["account"][self._rows]
        named = np.concatenate((source[tried], target[tried]))
        is_list = isinstance(history.op(int(reads.completed[0])).value, list)
        self.may_count_from_one = is_list and bool(((named >= 1) & (named <= shown.max(initial=-1) + 1)).all())
        codes, numbers = np.unique(np.concatenate((source, target, shown + from_one)), return_inverse=True)
        self._from, self._to, self._account = np.split(numbers, (len(source), 2 * len(source)))
        self.source, self.target = np.where(amount < 0, (self._to, self._from), (self._from, self._to))
        self.amount = np.where((amount == NIL) | (source == target), 0, np.abs(amount))
        self.shown = np.bincount(self._account, minlength=len(codes)) > 0

        keep = _spread(len(reads.invoked), (_CELLS + 2 * len(owner)) // max(len(codes), 1))
        self.reads = reads = reads.where(keep)
        self.balances = np.zeros((len(reads.invoked), len(codes)), np.int64)
        kept = keep[owner]
        place = np.cumsum(keep)[owner[kept]] - 1, self._account[kept]
        np.add.at(self.balances, place, history.rows["balance"][self._rows[kept]])
        self.first = reads.completed < transfers.invoked[tried].min(initial=history.n)
        self.final = reads.invoked > np.maximum(transfers.invoked, transfers.completed).max(initial=-1)
        if (transfers.completed < 0).any():  # the recording may have ended in the middle of the test
            late = np.flatnonzero(self.final).tolist()
            self.final[late] = [is_marked_final(history, reads, at) for at in late]

    def account_name(self, account: int) -> str:
        """Return what the file calls an account."""
        for field, numbers in (("from", self._from), ("to", self._to)):
            if (numbers == account).any():
                return f"{self.history.op(int(self._entries[np.argmax(numbers == account)])).value[field]!s:.60}"
        return account_of_row(self.history, int(self._rows[np.argmax(self._account == account)]))[1]

    def describe_read(self, read: int) -> str:
        """Return ``the read by process 3 (index 40)`` for a row of ``balances``."""
        return describe_read(self.history, int(self.reads.completed[read]))

    def describe_transfer(self, transfer: int) -> str:
        """Return ``the transfer of 5 from a to b (index 40)``."""
        source, target = (self.account_name(int(side[transfer])) for side in (self.source, self.target))
        index = self.history.number(int(self.transfers.invoked[transfer]))
        return f"the transfer of {self.amount[transfer]} from {source} to {target} (index {index})"


def _spread(count: int, most: int) -> Mask:
    """Mark about ``most`` of ``count`` reads, evenly spaced, including the first and the last.

    Without this limit, reads that leave out most accounts would fill the memory.
    """
    keep = np.zeros(count, bool)
    keep[:: count // max(most, 1) + 1 if count > most else 1] = keep[-1] = True
    return keep


def describe_read(history: HistoryLike, completed: int) -> str:
    """Return ``the read by process 3 (index 40)`` for the read with this completion."""
    index = history.number(int(history.pair[completed]))
    return f"the read by process {int(history.process[completed])} (index {index})"


def account_of_row(history: HistoryLike, row: int) -> tuple[int, str]:
    """Return the position of the completion that holds entry ``row`` of ``history.rows``, and its account's name."""
    completed = int(np.searchsorted(history.row_start, row, side="right")) - 1
    value = history.op(completed).value
    place = row - int(history.row_start[completed])
    return completed, str(place) if isinstance(value, list) else f"{list(value)[place]!s:.60}"
