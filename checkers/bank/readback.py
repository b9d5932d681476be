"""Find half commits: acknowledged transfers of which a part is missing, as reading them back shows.

tikv-client drops the mutations of a region if the lookup of that region fails during prewrite or commit, and still
reports success. After the run, the workload therefore reads transfers back at their commit_ts, where each of their
writes must be the newest version of its account. A record of another writer there shows that the write is missing.

A database that lost the write would look the same. So a write counts as dropped by the client only if

- a readback at the acknowledged commit_ts found the record of another writer in its place, or none if the write was to
  open the account,
- no other readback found the write, and
- no operation, not even a failed one, ever read the write or the version that replaced it.

Otherwise the write stays part of the history, and the readback is a read that contradicts it.
"""

from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import distinct, f_code, places_in, rows_of
from quorumquake.checkers.bank.columns import CLOSES, CORRUPT, OPENS, READ, WRITE
from quorumquake.checkers.bank.transactions import BankTransactions, transactions_of
from quorumquake.harness.core.arrays import Ints, Longs, Mask
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.history.columns import OK_CODE

NO_ROW: Final = -1


class HalfCommit(NamedTuple):
    """An acknowledged transfer of which a part is missing, or everything.

    Attributes:
        txn: the transfer, see ``BankTransactions``.
        present: rows of the history with the writes that were found.
        missing: rows with the writes that are missing.
        found: for each missing write, the row that was read in its place, or ``NO_ROW``.
        readbacks: the positions of the completions of its readbacks.
    """

    txn: int
    present: list[int]
    missing: list[int]
    found: list[int]
    readbacks: list[int]


class ReadBack(NamedTuple):
    """What the readbacks show.

    Attributes:
        acknowledged: the number of transfers that were reported as committed, with a timestamp.
        read: how many of them were read back.
        whole: how many of these were found with all their writes.
        half: those that are not whole.
    """

    acknowledged: int
    read: int
    whole: int
    half: list[HalfCommit]

    @property
    def missing(self) -> list[int]:
        """The indices in ``history.rows`` of the acknowledged writes that never happened."""
        return [row for half in self.half for row in half.missing]


def acknowledged_transfers(history: HistoryLike) -> Longs:
    """Return the positions of the completions of all transfers that were reported as committed, with a timestamp."""
    is_ok = (history.f == f_code(history, "transfer")) & (history.type == OK_CODE)
    return np.flatnonzero(is_ok & (history.fields["commit_ts"] >= 0))


def read_back(history: HistoryLike) -> ReadBack:
    """Compare acknowledged transfers with the later reads at their commit_ts, in time linear in the history.

    Return how many were acknowledged, read again and found complete, and the transfers with missing writes.

    Raises:
        UsageError: see ``transactions_of``.
    """
    acknowledged = len(acknowledged_transfers(history))
    if f_code(history, "readback") < 0:
        return ReadBack(acknowledged, 0, 0, [])
    txns = transactions_of(history)
    row_txn = txns.of_rows(history)
    writer = txns.number_of(history.rows["writer"])
    back = _valid_readbacks(history, txns)
    targets = distinct(back.txn)
    rows = np.flatnonzero((history.rows["kind"] == WRITE) & txns.marked(targets)[row_txn])
    wrote = _Written(row_txn[rows].astype(np.int64), rows)
    found = _look_up(history, txns, back, wrote, writer)
    halves = _half_commits(back, wrote, found)
    parts, there = (np.bincount(some, minlength=len(txns.id)) for some in (wrote.txn, wrote.txn[found.present]))
    seen = _seen_by_others(history, txns, row_txn, writer, [half.txn for half in halves])
    account = history.rows["account"]
    half = [half for half in halves if not any((half.txn, int(account[row])) in seen for row in half.missing)]
    return ReadBack(acknowledged, len(targets), int((parts[targets] == there[targets]).sum()), half)


class _Readbacks(NamedTuple):
    """The valid readbacks: the transfer that each one read back, and the position of its completion."""

    txn: Ints
    completed: Ints


class _Written(NamedTuple):
    """The writes of transfers: the number of the transfer, and the row of the write in the history."""

    txn: Longs
    row: Longs


class _ReadbackResults(NamedTuple):
    """What the readbacks found for each write.

    Attributes:
        present: they found it.
        missing: they found only other records of its account, or no record although it opened the account.
        instead: the last row that they read of its account, or ``NO_ROW``.
    """

    present: Mask
    missing: Mask
    instead: Longs


def _valid_readbacks(history: HistoryLike, txns: BankTransactions) -> _Readbacks:
    """Find the successful reads that verify an acknowledged transfer at its commit_ts.

    Return for each the number of the transfer, and the position of the read's completion.
    """
    readbacks = np.flatnonzero(txns.doing(history, "readback") & (txns.status == OK_CODE))
    at = txns.completion[readbacks]
    txn = txns.number_of(history.fields["of"][at])
    at, txn = at[txn >= 0], txn[txn >= 0]
    commit_ts = history.fields["commit_ts"][txns.completion[txn]]
    valid = txns.doing(history, "transfer")[txn] & (txns.status[txn] == OK_CODE)
    valid &= (commit_ts >= 0) & (history.fields["ts"][at] == commit_ts)
    return _Readbacks(txn[valid], at[valid])


def _marked(history: HistoryLike, txns: BankTransactions, wrote: _Written, flag: int, side: str) -> Mask:
    """Mark the writes of transfers that have ``flag``, but only to the account on ``side``: ``from`` or ``to``."""
    completed = txns.completion[wrote.txn]
    fields = history.fields
    return ((fields["flags"][completed] & flag) != 0) & (history.rows["account"][wrote.row] == fields[side][completed])


def _look_up(
    history: HistoryLike, txns: BankTransactions, back: _Readbacks, wrote: _Written, writer: Ints
) -> _ReadbackResults:
    """Return for each write whether it is present, whether it is missing, and the account record that was read.

    ``back`` has the reads that verify transfers at their commit_ts. ``writer`` is the transaction that wrote each
    record. A write that closes an account counts as present if such a read lacks the account.
    """
    owner, read = rows_of(history, back.completed)
    txn = back.txn[owner]
    names, account = np.unique(history.rows["account"][np.concatenate((wrote.row, read))], return_inverse=True)
    written = wrote.txn * len(names) + account[: len(wrote.row)]
    wanted = txn * np.int64(len(names)) + account[len(wrote.row) :]
    order = np.argsort(written)
    at = places_in(written[order], wanted)
    known = at >= 0
    place = order[at[known]]
    read = read[known]
    txn = txn[known]
    looked = np.zeros(len(written), bool)
    present = np.zeros(len(written), bool)
    looked[place] = True
    present[place[writer[read] == txn]] = True
    instead = np.full(len(written), NO_ROW, np.int64)
    instead[place] = read  # numpy keeps the last assignment to a place
    present |= _marked(history, txns, wrote, CLOSES, "from") & ~looked
    unreadable = txns.marked(back.txn[(history.fields["flags"][back.completed] & CORRUPT) != 0])
    never_opened = _marked(history, txns, wrote, OPENS, "to") & ~looked & ~unreadable[wrote.txn]
    return _ReadbackResults(present, (looked | never_opened) & ~present, instead)


def _half_commits(back: _Readbacks, wrote: _Written, found: _ReadbackResults) -> list[HalfCommit]:
    """Return the transfers with missing writes, in the order in which they were read back."""
    halves = {txn: HalfCommit(txn, [], [], [], []) for txn in distinct(wrote.txn[found.missing]).tolist()}
    at = np.flatnonzero(np.isin(wrote.txn, list(halves)))
    columns = (wrote.txn, wrote.row, *found)
    for txn, row, present, missing, instead in zip(*(column[at].tolist() for column in columns), strict=True):
        half = halves[txn]
        if present:
            half.present.append(row)
        if missing:
            half.missing.append(row)
            half.found.append(instead)
    for txn, completed in zip(back.txn.tolist(), back.completed.tolist(), strict=True):
        if txn in halves:
            halves[txn].readbacks.append(completed)
    return [halves[txn] for txn in dict.fromkeys(back.txn.tolist()) if txn in halves]


def _seen_by_others(
    history: HistoryLike, txns: BankTransactions, row_txn: Ints, writer: Ints, suspects: list[int]
) -> set[tuple[int, int]]:
    """Return (transfer, account) for each write of the ``suspects`` that another operation read or replaced."""
    if not suspects:
        return set()
    wanted = txns.marked(suspects)
    account = history.rows["account"]
    previous = txns.number_of(history.rows["previous"])
    seen: set[tuple[int, int]] = set()
    for column, rows in (
        (writer, np.flatnonzero(wanted[writer] & (history.rows["kind"] == READ))),
        (previous, np.flatnonzero(wanted[previous])),
    ):
        others = rows[row_txn[rows] != column[rows]]
        seen.update(zip(column[others].tolist(), account[others].tolist(), strict=True))
    return seen
