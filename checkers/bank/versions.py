"""The versions of a bank's accounts: who wrote each, who read it, and which records contradict each other.

Each record names its account, balance, version, writer and the writer of the version before. So the order of versions
is known, and nothing has to be inferred.

A failed transfer counts as a transaction that only read. But a pessimistic transfer reads each account when it locks
it, and after a failure nothing proves that it held both locks at once. So each value that it read must have been
committed, but the two need not fit together.

The contradictions have the nearest names in the literature:

- ``G1a``: an operation read what a failed one wrote (aborted read).
- ``garbage-read``: it read a record that no operation wrote.
- ``future-read``: it read its own later write.
- ``lost-update``: two committed transfers wrote the same version of an account.
"""

from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import distinct, places_in, running_total
from quorumquake.checkers.bank.columns import PESSIMISTIC
from quorumquake.checkers.bank.readback import HalfCommit, read_back
from quorumquake.checkers.bank.transactions import (
    EMPTY,
    INITIAL,
    SENTINELS,
    BankTransactions,
    Effects,
    Installed,
    effects_of,
    transactions_of,
)
from quorumquake.checkers.graph.dsg import NONE, Versions
from quorumquake.harness.core.arrays import Ints, Longs, Mask
from quorumquake.harness.core.interfaces import ABSENT, HistoryLike
from quorumquake.harness.history.columns import FAIL_CODE

_LARGEST_DENSE_ACCOUNT: Final = 1 << 20
_GAPS_ALLOWED: Final = 1 << 20


class Contradictions(NamedTuple):
    """Rows that cannot be right, and versions with two writers.

    Each row comes with a second number: 0 if no version by its writer fits, 1 if none by its previous writer does.
    """

    aborted: Longs
    garbage: Longs
    future: Longs
    twice_written: list[list[int]]  # versions that are the same version of the same account


class BankFacts(NamedTuple):
    """A bank history as transactions and versions.

    Attributes:
        txns: all operations of clients.
        committed: marks the transactions that took effect, as far as the history shows.
        row_txn: the transaction of each row.
        versions: the writer of each version, and the version that it replaced.
        version_row: for each version a row with its record, or ``NONE``.
        version_slot: the slot of each version.
        slots: the places of all versions.
        read_txn: for each read of a version its reader; reads by failed pessimistic transfers are left out.
        read_version: for each of these reads the version.
        contradictions: records that cannot be right.
        half: transfers that wrote only a part of what they recorded.
    """

    txns: BankTransactions
    committed: Mask
    row_txn: Ints
    versions: Versions
    version_row: Longs
    version_slot: Ints
    slots: Slots
    read_txn: Ints
    read_version: Ints
    contradictions: Contradictions
    half: list[HalfCommit]


def bank_facts(history: HistoryLike) -> BankFacts:
    """Extract a bank history's transactions, account versions and contradictory records, in linear time.

    The history needs the columns of ``checkers.bank.columns``.

    Raises:
        UsageError: see ``transactions_of``.
    """
    txns = transactions_of(history)
    found = read_back(history)
    return _Builder(history, txns, effects_of(history, txns, found.missing)).build(found.half)


class _Builder:
    """Numbers the versions and looks up parents and reads.

    The number of a version is its slot. If several transactions wrote the same version, all but one get numbers after
    the last slot.
    """

    def __init__(self, history: HistoryLike, txns: BankTransactions, effects: Effects) -> None:
        self._rows = history.rows
        self._txns = txns
        self._effects = effects
        self._row_txn, self._writer, self._previous = effects.named
        flags = history.fields["flags"][txns.completion]
        self._read_apart = (txns.status == FAIL_CODE) & (flags & PESSIMISTIC != 0)

    def build(self, half: list[HalfCommit]) -> BankFacts:
        installed, reads = self._effects.installed, self._effects.reads
        slots = Slots(installed.account, installed.version, self._rows["account"][reads])
        slot = slots.find(installed.account, installed.version)
        number = self._number(slots, slot, installed)
        parent, bad_writes = self._parents(slots, number, installed)
        row = np.full(len(self._version_writer), NONE, np.int64)
        row[number] = installed.row
        read_version, bad_reads = self._reads(slots, row, reads)
        counts = (read_version >= 0) & ~self._read_apart[self._row_txn[reads]]
        return BankFacts(
            txns=self._txns,
            committed=self._effects.committed,
            row_txn=self._row_txn,
            versions=Versions(self._version_writer, parent),
            version_row=row,
            version_slot=self._version_slot,
            slots=slots,
            read_txn=self._row_txn[reads[counts]],
            read_version=read_version[counts],
            contradictions=self._contradictions(bad_writes, bad_reads),
            half=half,
        )

    def _number(self, slots: Slots, slot: Ints, installed: Installed) -> Ints:
        order = np.arange(len(slot), dtype=np.int32)
        holder = np.full(slots.count, NONE, np.int32)
        holder[slot] = order
        further = np.flatnonzero(holder[slot] != order)
        number = slot.copy()
        number[further] = slots.count + np.arange(len(further), dtype=np.int32)
        self._version_writer = np.full(slots.count + len(further), EMPTY, np.int32)
        self._version_writer[slots.initial] = INITIAL
        self._version_writer[number] = installed.txn
        self._version_slot = np.concatenate((np.arange(slots.count, dtype=np.int32), slot[further]))
        pairs = zip(slot[further].tolist(), installed.txn[further].tolist(), strict=True)
        self._further = {pair: slots.count + place for place, pair in enumerate(pairs)}
        return number

    def _find(self, slot: Ints, writer: Ints) -> Ints:
        """Return the version that each ``writer`` wrote in its ``slot``, or ``NONE`` if it wrote none.

        A slot is the integer for a pair of account and version number.
        """
        found = np.where((slot >= 0) & (self._version_writer[slot] == writer) & (writer != EMPTY), slot, NONE)
        if self._further:
            for at in np.flatnonzero((found < 0) & (slot >= 0)).tolist():
                found[at] = self._further.get((int(slot[at]), int(writer[at])), NONE)
        return found.astype(np.int32, copy=False)

    def _parents(self, slots: Slots, number: Ints, installed: Installed) -> tuple[Ints, Longs]:
        """Return the version that each version replaced, and the indices of the records without such a version.

        The previous writer that these records give did not write the version before. ``number`` is the version of each
        write in ``installed``.
        """
        found = self._find(slots.find(installed.account, installed.version - 1), installed.previous)
        for at in np.flatnonzero(installed.previous == EMPTY).tolist():
            found[at] = self._nearest_below(int(self._version_slot[number[at]]), slots)
        parent = np.full(len(self._version_writer), NONE, np.int32)
        parent[number] = found
        return parent, installed.row[(found < 0) & (installed.row >= 0)]

    def _nearest_below(self, slot: int, slots: Slots) -> int:
        account = slots.account_of(slot)
        below = slot - 1
        while below >= 0 and slots.account_of(below) == account:
            if self._version_writer[below] != EMPTY:
                return below
            below -= 1
        return NONE

    def _reads(self, slots: Slots, row: Longs, reads: Longs) -> tuple[Ints, Longs]:
        """Match the account records at the indices ``reads`` with the versions that were written.

        Return the version of each (``NONE`` without a match), and the indices of the unmatched records. ``row`` maps
        versions to records; a version without a record gets its first read, in place.
        """
        writer = self._writer[reads]
        found = self._find(slots.find(self._rows["account"][reads], self._rows["version"][reads]), writer)
        found[writer == self._row_txn[reads]] = NONE
        initial = np.flatnonzero(writer == INITIAL)
        found[initial[self._rows["previous"][reads[initial]] != ABSENT]] = NONE
        fits = found >= 0
        first = np.flatnonzero(fits & (row[found] < 0))[::-1]
        row[found[first]] = reads[first]
        recorded = row[found]
        for column in ("balance", "previous"):
            values = self._rows[column]
            fits &= values[reads] == values[recorded]
        found[~fits] = NONE
        return found, reads[~fits]

    def _contradictions(self, bad_writes: Longs, bad_reads: Longs) -> Contradictions:
        """Classify the account records that refer to a version which no committed transaction wrote.

        The arguments index the records that replaced or read such a version. A record is ``future`` if the alleged
        writer is its own transaction, ``aborted`` if that writer failed, and else ``garbage``. The result also lists
        the versions that were written twice.
        """
        account = self._rows["account"]
        # A transfer that read a bad record also replaced it; the read alone is reported.
        read = set(zip(self._row_txn[bad_reads].tolist(), account[bad_reads].tolist(), strict=True))
        pairs = zip(self._row_txn[bad_writes].tolist(), account[bad_writes].tolist(), strict=True)
        on_top = bad_writes[np.array([pair not in read for pair in pairs], bool)]
        row = np.concatenate((bad_reads, on_top))
        by_previous = np.repeat([0, 1], [len(bad_reads), len(on_top)])
        named = np.where(by_previous == 1, self._previous[row], self._writer[row])
        own = (named == self._row_txn[row]) & (named >= 0)
        status = np.concatenate((self._txns.status, np.zeros(SENTINELS, np.int8)))
        aborted = ~own & (status[named] == FAIL_CODE)
        table = np.stack((row, by_previous), axis=1)
        return Contradictions(table[aborted], table[~own & ~aborted], table[own], self._twice_written())

    def _twice_written(self) -> list[list[int]]:
        groups: dict[int, list[int]] = {}
        for (slot, _), version in self._further.items():
            groups.setdefault(slot, [slot]).append(version)
        return [groups[slot] for slot in sorted(groups)]


class Slots:
    """Numbers for all versions of all accounts: the slots 0..count-1, by account and then by version.

    Versions count up from 0. So the slot of a version is the account's first slot plus the version, and finding it
    needs no sort and no hash. If the version numbers have large gaps, which no sound system produces, they are ranked.

    Attributes:
        count: the number of slots.
        initial: the slots of version 0, one of each account.
    """

    def __init__(self, accounts: Longs, versions: Longs, others: Longs) -> None:
        """Assign an integer, its slot, to each pair of account and version, and to version 0 of accounts ``others``."""
        largest = max((int(some.max()) for some in (accounts, others) if len(some)), default=-1)
        self._names = None
        if largest >= _LARGEST_DENSE_ACCOUNT:
            self._names = distinct(np.concatenate((accounts, others)))
        count = largest + 1 if self._names is None else len(self._names)
        accounts = self._code(accounts)
        self._ranks = None
        highest = np.zeros(count, np.int64)
        np.maximum.at(highest, accounts, versions)
        allowed = 4 * len(versions) + count + _GAPS_ALLOWED
        if (highest > allowed).any() or int(highest.sum()) > allowed:
            # Neighbours must stay neighbours, since the parent of a version is looked up by its number less one.
            self._ranks = distinct(np.concatenate((versions, np.maximum(versions - 1, 0), np.zeros(1, np.int64))))
            highest[:] = 0
            np.maximum.at(highest, accounts, np.searchsorted(self._ranks, versions))
        self._highest = highest
        self._base = running_total(highest + 1)
        self.count = int(self._base[-1])
        self.initial = self._base[:-1]

    def _code(self, accounts: Longs) -> Longs:
        return accounts if self._names is None else np.searchsorted(self._names, accounts)

    def find(self, accounts: Longs, versions: Longs) -> Ints:
        """Return the integer that stands for each pair of a known account and a version; ``NONE`` if there is none."""
        code = self._code(accounts)
        if self._ranks is not None:
            versions = places_in(self._ranks, versions)
        exists = (versions >= 0) & (versions <= self._highest[code])
        return np.where(exists, self._base[code] + versions, NONE).astype(np.int32)

    def account_of(self, slot: int) -> int:
        """Return the account's index, from 0, for ``slot``, the integer that stands for an (account, version) pair."""
        return int(np.searchsorted(self._base, slot, side="right")) - 1

    def version_of(self, slot: int) -> int:
        """Return the version number for ``slot``, the integer that stands for an (account, version) pair."""
        version = slot - int(self._base[self.account_of(slot)])
        return version if self._ranks is None else int(self._ranks[version])

    def name_of(self, slot: int) -> int:
        """Return the account as the history numbers it, for the (account, version) pair that ``slot`` stands for."""
        code = self.account_of(slot)
        return code if self._names is None else int(self._names[code])
