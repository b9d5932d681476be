"""Detects reads that miss a write which was acknowledged before their transaction was invoked.

No model of read committed forbids this: it lets a read return any committed version, also an old one after a failover
that lost commits. But an SQL database promises that a statement sees all that was committed before it.

A list is stale if it lacks the element. A register is stale if its version is provably older than the write:

- it is the initial version;
- its writer, or a transaction that read it, was acknowledged before the transaction of the write was invoked;
- the transaction of the write had read it.

Only acknowledged transactions prove anything, and their reads prove an order only at a level without dirty reads.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from typing import Final

import numpy as np

from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.txn.checker import ListAppendChecker, RwRegisterChecker
from quorumquake.checkers.txn.columns import READ, WRITE, MicroOps, Transactions, micro_ops_of, transactions_of
from quorumquake.checkers.txn.explain import TxnNarrator
from quorumquake.checkers.txn.facts import Facts, groups_of
from quorumquake.checkers.txn.list_append import append_facts
from quorumquake.checkers.txn.rw_register import register_facts
from quorumquake.harness.core.arrays import Integers, Longs
from quorumquake.harness.core.interfaces import CheckContext, Checker, HistoryLike
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import FAIL_CODE, OK_CODE
from quorumquake.harness.history.interning import NIL

MISSED_COMMIT: Final = "missed-commit"


class _AcknowledgedReads(ABC):
    """The reads of acknowledged transactions, and the writes that they must not miss.

    Attributes:
        never: a position after the end of the history.
        acknowledged: the position at which each transaction was acknowledged, or ``never``.
        rows: the rows of the reads.
        newer: for each of them the first acknowledged write that is newer than what it returned; -1 if there is none.
    """

    rows: Integers
    newer: Integers

    def __init__(self, history: HistoryLike, facts: Facts) -> None:
        self.facts = facts
        self.never = history.n
        self.acknowledged = np.where(facts.txns.status == OK_CODE, facts.txns.completion, self.never).astype(np.int64)
        self._quotes = TxnNarrator(history, facts)
        self._is_ok = self.acknowledged[facts.ops.txn] < self.never  # of each row
        self._is_unique = ~np.isin(facts.ops.key, facts.written.key[facts.written.twice])  # else the writer is open
        # The writes are numbered in the order of their acknowledgements; the number after the last one stands for none.
        self._in_order = np.append(np.argsort(self.acknowledged[facts.written.txn], kind="stable"), [-1])
        self._number = np.argsort(self._in_order[:-1])
        self._none = len(self._number)

    def stale(self) -> Longs:
        """Return the indices in ``self.rows`` of reads that miss a write acknowledged earlier.

        Earlier means before their transaction began.
        """
        facts = self.facts
        due = np.append(self.acknowledged[facts.written.txn], [self.never])[self.newer]
        return np.flatnonzero(due < facts.txns.invocation[facts.ops.txn[self.rows]])

    def explain(self, place: int) -> Explained:
        """Explain which acknowledged write the read ``self.rows[place]`` missed; return the transactions and text."""
        quotes = self._quotes
        row = int(self.rows[place])
        write = int(self.newer[place])
        reader = int(self.facts.ops.txn[row])
        writer = int(self.facts.written.txn[write])
        others, reason = self._reason(row, write)
        read = f"{quotes.describe(reader)} read {quotes.key(row)} as {quotes.value(row)}"
        before = f"{quotes.describe(writer)} was acknowledged before {quotes.name(reader)} began"
        return [reader, writer, *others], f"{read}. But {before}, and {reason}."

    @abstractmethod
    def _reason(self, row: int, write: int) -> tuple[list[int], str]:
        """Return the other transactions that prove ``write`` newer than what the read ``row`` saw, and the reason."""

    def _first_above(self, rank: Integers, key: Integers, floor: Integers) -> Longs:
        """Return for each ``key[i]`` the earliest acknowledged write to it whose ``rank`` is above ``floor[i]``.

        The result numbers the writes in the order of acknowledgement; the count of all writes means none. ``rank`` has
        one entry per write, from 0; ``floor`` counts from -1.
        """
        write_key = self.facts.written.key.astype(np.int64)
        key = key.astype(np.int64)
        ranks = int(max(rank.max(initial=0), floor.max(initial=0))) + 1
        numbers = self._none + 1
        code = write_key * ranks + rank
        order = np.argsort(code)
        # Later keys have greater values, so a minimum comes from another key only if this one has no such write.
        values = np.append((write_key * numbers + self._number)[order], [len(self.facts.ops.keys) * numbers])
        least = np.minimum.accumulate(values[::-1])[::-1]
        return np.minimum(least[np.searchsorted(code[order], key * ranks + floor, "right")] - key * numbers, self._none)

    def _written(self, write: int) -> str:
        return self._quotes.value(int(self.facts.written.row[write]))


class _ListReads(_AcknowledgedReads):
    """The reads of lists to check for staleness.

    Lists that contradict the longest list of their key are left out, because read committed forbids them anyway.
    """

    def __init__(self, history: HistoryLike, txns: Transactions, ops: MicroOps) -> None:
        facts, lists, _ = append_facts(txns, ops)
        super().__init__(history, facts)
        line = lists.timelines
        position = np.diff(line.start)[facts.written.key]  # an element that no list shows comes after all others
        write = facts.written.seen[line.element]
        shown = np.flatnonzero(write >= 0)
        np.minimum.at(position, write[shown], shown - line.start[line.key[shown]])
        self.rows = np.flatnonzero((ops.what == READ) & self._is_ok & self._is_unique)
        self.newer = self._in_order[self._first_above(position, ops.key[self.rows], ops.value[self.rows] - 1)]

    def _reason(self, row: int, write: int) -> tuple[list[int], str]:  # noqa: ARG002
        return [], f"the list lacks its element {self._written(write)}"


class _RegisterReads(_AcknowledgedReads):
    """The reads of registers to check for staleness.

    Reads of own writes are left out, and so are values that no transaction can have committed by then.
    """

    def __init__(self, history: HistoryLike, txns: Transactions, ops: MicroOps) -> None:
        super().__init__(history, register_facts(txns, ops).facts)
        wrote = self.facts.written
        is_read = (ops.what == READ) & self._is_ok
        rows = np.flatnonzero(is_read & (wrote.seen >= 0) & self._is_unique)
        reader = ops.txn[rows]
        writer = wrote.txn[wrote.seen[rows]]
        is_possible = (txns.status[writer] != FAIL_CODE) & (txns.invocation[writer] < txns.completion[reader])
        rows = rows[is_possible & (writer != reader)]
        seen = wrote.seen[rows]
        self._committed = self.acknowledged[wrote.txn]  # by when each write had provably committed
        np.minimum.at(self._committed, seen, self.acknowledged[ops.txn[rows]])

        began = txns.invocation[wrote.txn]
        first = self._first_above(began, wrote.key, self._committed)
        replacing = self._last_own_write(rows)
        np.minimum.at(first, seen[replacing >= 0], self._number[replacing[replacing >= 0]])
        of_nil = np.flatnonzero(is_read & (ops.value == NIL))
        keys = np.arange(len(ops.keys))
        first_of_key = self._first_above(began, keys, np.full(len(keys), -1))
        self.rows = np.concatenate((rows, of_nil))
        self.newer = self._in_order[np.concatenate((first[seen], first_of_key[ops.key[of_nil]]))]

    def _last_own_write(self, rows: Integers) -> Integers:
        """Return for each read the last write of its transaction to the key, if that follows the read; else -1."""
        ops = self.facts.ops
        writes = groups_of(ops, np.flatnonzero(ops.what == WRITE))
        code = ops.txn[rows].astype(np.int64) * len(ops.keys) + ops.key[rows]
        last = np.searchsorted(writes.code, code, "right") - 1  # each of these reads has seen a write, so there is one
        follows = (writes.code[last] == code) & (writes.row[last] > rows)
        return np.where(follows, self.facts.written.of_row[writes.row[last]], -1)

    def _reason(self, row: int, write: int) -> tuple[list[int], str]:
        facts = self.facts
        quotes = self._quotes
        old = int(facts.written.seen[row])
        new = self._written(write)
        if old < 0:
            return [], f"it wrote {new}"
        old_writer = int(facts.written.txn[old])
        writer = int(facts.written.txn[write])
        value = quotes.value(row)
        began = facts.txns.invocation[writer]
        if self._committed[old] > began:
            return [old_writer], f"it read {value} and then wrote {new}"
        if self.acknowledged[old_writer] < began:
            witness = old_writer
            did = "wrote"
        else:
            witness = int(np.flatnonzero(self.acknowledged == self._committed[old])[0])
            did = "read"
        proof = f"{quotes.name(witness)} {did} {value} and was acknowledged before {quotes.name(writer)} began"
        return [witness], f"it wrote {new}. That is newer: {proof}"


_READS: Final[Mapping[str, type[_ListReads | _RegisterReads]]] = frozendict({
    ListAppendChecker.name: _ListReads,
    RwRegisterChecker.name: _RegisterReads,
})


class Freshness:
    """Finds reads that miss an acknowledged write. ``beside`` is ``list-append`` or ``rw-register``."""

    name = "freshness"

    def __init__(self, beside: str) -> None:
        self._reads = _READS[beside]

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Report the reads that miss a write which was acknowledged before their transaction began."""
        del context
        txns = transactions_of(history)
        reads = self._reads(history, txns, micro_ops_of(history, txns))
        stale = reads.stale()
        evidence = FoundAnomalies(txns.invocation)
        evidence.add_all(MISSED_COMMIT, stale[np.argsort(reads.rows[stale])], reads.explain)
        return Verdict(self.name, not len(stale), evidence.anomalies, dict(evidence.counts), rest=True)


def with_freshness(checkers: Sequence[Checker]) -> list[Checker]:
    """Add ``Freshness`` after the checker of lists or registers, if there is one."""
    found: list[Checker] = []
    for checker in checkers:
        found += [checker, Freshness(checker.name)] if checker.name in _READS else [checker]
    return found
