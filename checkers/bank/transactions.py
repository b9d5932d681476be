"""The bank's operations as numbered transactions: which of them took effect, and what they wrote.

- An ``ok`` operation is committed, a ``fail`` is not.
- An ``info`` transfer is committed if another operation saw its write: its id is the writer or the previous writer of a
  record that an ``ok`` or failed operation read or replaced. Then what the transfer itself read counts too, and may
  prove further transfers; so this is a fixed point. All other ``info`` operations are ignored.
- The writes of a committed transfer are known from its own records. If its client was lost before it recorded them,
  they are known from what others saw.
- A write that ``checkers.bank.readback`` has shown to be missing never happened.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import calls_of, distinct, f_code, last_of_each, places_in, rows_of
from quorumquake.checkers.bank.columns import READ, WRITE
from quorumquake.checkers.graph.dsg import NONE
from quorumquake.harness.core.arrays import Codes, Integers, Ints, Longs, Mask
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.history.columns import FAIL_CODE, INFO_CODE, OK_CODE

# Writers that are no transactions. They index from the end: arrays that are indexed by writers have three more entries.
UNKNOWN: Final = -1  # no operation of this history
INITIAL: Final = -2  # the set-up
EMPTY: Final = -3  # no writer
SENTINELS: Final = 3

INITIAL_ID: Final = 0  # the id that the set-up's records carry


class Numbers:
    """Map the ids of operations to transaction numbers: by a table if the ids are dense, else by binary search.

    Attributes:
        repeated: the transactions whose id a later transaction has too.
    """

    def __init__(self, ids: Longs) -> None:
        self._order = None
        highest = int(ids.max(initial=INITIAL_ID))
        if highest <= 4 * len(ids) + 1024:
            self._table = np.full(highest + 1, UNKNOWN, np.int32)
            self._table[ids] = np.arange(len(ids), dtype=np.int32)
            self.repeated: Integers = np.flatnonzero(self._table[ids] != np.arange(len(ids)))
            self._table[INITIAL_ID] = INITIAL
        else:
            self._order = np.argsort(ids, kind="stable").astype(np.int32)
            self._sorted = ids[self._order]
            self.repeated = self._order[~last_of_each(self._sorted)]

    def __call__(self, ids: Longs) -> Ints:
        """Return the transaction number for each operation id.

        The id of the write that created the accounts gives ``INITIAL``; an id that no operation has gives ``UNKNOWN``.
        """
        if self._order is None:
            found = np.take(self._table, ids, mode="clip")
            found[(ids < 0) | (ids >= len(self._table))] = UNKNOWN
        else:
            at = places_in(self._sorted, ids)
            found = np.where(at < 0, UNKNOWN, self._order[at])
            found[ids == INITIAL_ID] = INITIAL
        return found


class BankTransactions(NamedTuple):
    """The clients' operations, numbered in the order of their invocations.

    Attributes:
        invocation: positions in the history.
        completion: positions; -1 for an operation that is still open at the end.
        status: ``OK_CODE``, ``FAIL_CODE`` or ``INFO_CODE``.
        f: the code of what each does, see ``History.f_names``.
        id: the operations' ids.
        number_of: maps ids to transactions.
    """

    invocation: Ints
    completion: Ints
    status: Codes
    f: Integers
    id: Longs
    number_of: Numbers

    def doing(self, history: HistoryLike, f: str) -> Mask:
        """Mark the transactions that do ``f``."""
        return self.f == f_code(history, f)

    def marked(self, chosen: Sequence[int] | Ints | Mask) -> Mask:
        """Return a mask of the ``chosen`` transactions, padded so that ``INITIAL`` and ``UNKNOWN`` index False."""
        marks = np.zeros(len(self.id) + SENTINELS, bool)
        marks[: len(self.id)][chosen] = True
        return marks

    def of_rows(self, history: HistoryLike) -> Ints:
        """Return for each account record in ``history.rows`` the transaction that read or wrote it, or ``UNKNOWN``."""
        at = np.full(history.n, UNKNOWN, np.int32)
        completed = self.completion >= 0
        at[self.completion[completed]] = np.flatnonzero(completed)
        return np.repeat(at, np.diff(history.row_start))


def transactions_of(history: HistoryLike) -> BankTransactions:
    """Number the clients' operations.

    Raises:
        UsageError: two of them have the same id, or an operation ends with another id than it began with.
    """
    invoked, completed, outcome = calls_of(history)
    id_of = history.fields["id"]
    ids = id_of[invoked]
    numbers = Numbers(ids)
    if len(numbers.repeated):
        first, again = invoked[ids == ids[numbers.repeated.min()]][:2].tolist()
        other = f"the operation at index {history.number(first)}"
        raise history.malformed(again, f"its id, {id_of[again]}, is that of {other}")
    changed = np.flatnonzero((completed >= 0) & (id_of[completed] != ids))
    if len(changed):
        at = int(completed[changed[0]])
        raise history.malformed(at, f"it completes the operation {ids[changed[0]]} with another id, {id_of[at]}")
    return BankTransactions(
        invoked.astype(np.int32), completed.astype(np.int32), outcome, history.f[invoked], ids, numbers
    )


class Named(NamedTuple):
    """The transactions that each row of the history names.

    Attributes:
        txn: the one that read or wrote the record.
        writer: the one that the record names as its writer.
        previous: the one that the record names as the writer of the version before.
    """

    txn: Ints
    writer: Ints
    previous: Ints


class Installed(NamedTuple):
    """Writes of committed transactions, as arrays of one length.

    ``row`` is the row with the record; it may be a read by another transaction, or ``NONE``.
    """

    txn: Ints
    account: Longs
    version: Longs
    previous: Ints
    row: Longs


class Effects(NamedTuple):
    """What the transactions did.

    Attributes:
        committed: marks the transactions that took effect, as far as the history shows.
        named: the transactions that rows name.
        reads: the rows that committed and failed transactions read.
        installed: the writes of committed transactions.
    """

    committed: Mask
    named: Named
    reads: Longs
    installed: Installed


def effects_of(history: HistoryLike, txns: BankTransactions, missing: list[int]) -> Effects:
    """Return which transactions committed and what they read and wrote, in time linear in the history.

    ``missing`` has the indices in ``history.rows`` of writes that never happened.
    """
    rows = history.rows
    named = Named(txns.of_rows(history), txns.number_of(rows["writer"]), txns.number_of(rows["previous"]))
    doubtful = txns.doing(history, "transfer") & (txns.status == INFO_CODE)
    committed = _committed(history, txns, doubtful, named)
    reads = np.flatnonzero(txns.marked(committed | (txns.status == FAIL_CODE))[named.txn] & (rows["kind"] == READ))
    writes = np.flatnonzero(txns.marked(committed)[named.txn] & (rows["kind"] == WRITE))
    if missing:
        writes = np.setdiff1d(writes, missing)
    installed = Installed(
        named.txn[writes], rows["account"][writes], rows["version"][writes], named.previous[writes], writes
    )
    if (doubtful & committed).any():
        unrecorded = _unrecorded(history, txns.marked(doubtful & committed), installed, reads, named)
        installed = Installed._make(np.concatenate(pair) for pair in zip(installed, unrecorded, strict=True))
    return Effects(committed, named, reads, installed)


def _committed(history: HistoryLike, txns: BankTransactions, doubtful: Mask, named: Named) -> Mask:
    """Mark the committed transactions: the acknowledged ones, and transfers of unknown outcome that others saw.

    ``doubtful`` marks the transfers of unknown outcome. One was seen if a transaction with a known outcome has a record
    that gives it as writer or previous writer. This repeats until nothing changes.
    """
    committed = txns.status == OK_CODE
    if not doubtful.any():
        return committed
    left = txns.marked(doubtful)
    rows = np.flatnonzero(txns.marked(txns.status != INFO_CODE)[named.txn])
    while len(rows):
        seen = np.concatenate((named.writer[rows], named.previous[rows]))
        new = distinct(seen[left[seen]])
        left[new] = False
        committed[new] = True
        ends = txns.completion[new]
        _, rows = rows_of(history, ends[ends >= 0])
    return committed


def _unrecorded(history: HistoryLike, doubtful: Mask, installed: Installed, reads: Longs, named: Named) -> Installed:
    """Return the writes that transfers of unknown outcome (``doubtful``) did not record, but others saw.

    ``installed`` has the recorded writes; ``reads`` has the indices of the records that were read.
    """
    recorded = doubtful[installed.txn]
    known = set(zip(installed.txn[recorded].tolist(), installed.account[recorded].tolist(), strict=True))
    found: list[tuple[int, int, int, int, int]] = []

    def add(txn: int, account: int, version: int, previous: int, row: int) -> None:
        if version > 0 and (txn, account) not in known:
            known.add((txn, account))
            found.append((txn, account, version, previous, row))

    account, version = history.rows["account"], history.rows["version"]
    writer, previous = named.writer, named.previous
    seen = reads[doubtful[writer[reads]]]
    for entry in zip(
        *(column[seen].tolist() for column in (writer, account, version, previous)), seen.tolist(), strict=True
    ):
        add(*entry)
    for rows in (reads, installed.row):
        seen = rows[doubtful[previous[rows]]]
        for txn, of, number in zip(*(column[seen].tolist() for column in (previous, account, version)), strict=True):
            add(txn, of, number - 1, EMPTY, NONE)
    table = np.array(found, np.int64).reshape(-1, 5)
    return Installed(table[:, 0].astype(np.int32), table[:, 1], table[:, 2], table[:, 3].astype(np.int32), table[:, 4])
