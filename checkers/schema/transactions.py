"""Judges the reads and writes of an episode.

What TiDB's manual permits is no flaw:

- Updates and locking reads of a pessimistic transaction see current data, and a fault can lose its locks:
  https://docs.pingcap.com/tidb/stable/pessimistic-transaction/
- An optimistic transaction checks unique values at COMMIT: https://docs.pingcap.com/tidb/stable/constraints/
- Explicit IDs may collide with generated ones, so the writers choose none that TiDB could generate:
  https://docs.pingcap.com/tidb/stable/auto-increment/
- An exchange moves rows between tables: https://docs.pingcap.com/tidb/stable/partitioned-table/
- A late first read may get the error 8028, or lack a new index: https://docs.pingcap.com/tidb/stable/metadata-lock/
"""

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

from quorumquake.checkers.schema.episodes import Episode, Flaw, Txn
from quorumquake.checkers.schema.ledger import Ledger, matches
from quorumquake.harness.core.text import abridged, count, listed, printable
from quorumquake.harness.records.schema.entries import DUPLICATE, TABLE_SCAN, Commit, Read, Row, Statement, Value, Write

_SHOWN: Final = 3  # rows in a sentence


def row_words(rows: Iterable[tuple[Value, ...]]) -> str:
    """Name the first rows, and count the others."""
    each = [f"({', '.join('NULL' if value is None else printable(value, 40) for value in row)})" for row in rows]
    return listed(abridged(each, _SHOWN))


def transaction_flaws(episode: Episode, ledger: Ledger) -> Iterator[Flaw]:
    """Yield the flaws of the transactions, each by itself and then among each other."""
    for txn in episode.txns:
        review = _Review(episode, ledger, txn)
        for flaw in filter(None, map(review.judge, txn.statements)):
            yield flaw
            if flaw.name == "rows-differ" and not txn.new:  # its other reads would only repeat that
                break
    yield from _lost_updates(ledger)
    yield from _repeated_ids(episode)


class _Review:
    """Follows one transaction, statement by statement."""

    def __init__(self, episode: Episode, ledger: Ledger, txn: Txn) -> None:
        self._episode = episode
        self._ledger = ledger
        self._txn = txn
        self._old: list[Row] = []
        self._new: list[Row] = []
        self._locked: list[tuple[Value, ...]] = []
        self._first_lock = 0
        self._scan: list[Row] | None = None

    def judge(self, statement: Statement) -> Flaw | None:
        if isinstance(statement.intent, Write) or getattr(statement.intent, "is_locking", False):
            self._first_lock = self._first_lock or statement.start
        match statement.intent:
            case Read() as read if not statement.error:
                if self._scan is not None and not read.with_side:
                    return _against_scan(statement, read, self._scan)
                return self._read(statement, read)
            case Write() as write:
                return self._write(statement, write)
            case Commit() if statement.code == DUPLICATE:
                return self._duplicate(statement, self._old, self._new)
        return None

    def _is_contested(self, statement: Statement, old: Sequence[Row]) -> bool:
        """Return whether a rival may have taken one of its rows. It then cannot commit, and may get any answer."""
        return self._ledger.is_contested(self._txn, [*old, *self._locked], statement.end)

    def _read(self, statement: Statement, read: Read) -> Flaw | None:
        begin, found = self._txn.begin, statement.rows
        # TiDB remembers the values that it has locked.
        during = (self._first_lock, statement.end) if read.is_locking else (begin.start, begin.end)
        if read.columns != Row._fields or self._is_contested(statement, self._old):
            return None
        self._locked += found if read.is_locking else []
        is_apart = not read.with_side and any(a <= statement.end and begin.start <= b for a, b in self._episode.apart)
        seen = None if is_apart or read.is_locking else found
        needed, allowed = self._ledger.bounds(read.where, during, seen, self._old)
        own = [row for row in self._new if row not in self._old and matches(row, read.where)]
        rows: Counter[Any] = Counter(found)
        missing = Counter(own + ([] if is_apart else needed)) - rows
        surplus = rows - Counter([*allowed, *own])
        if aborted := [version.row for version in self._ledger.of(surplus) if version.maker.sent == math.inf]:
            what = f"{read.way} showed a write of a transaction that has not committed"
            return Flaw("G1a", statement, what, "No transaction has committed this.", f"It got {row_words(aborted)}.")
        if missing or surplus:
            return _difference("rows-differ", statement, read, "The acknowledged writes give", (missing, surplus))
        if read.where:
            return None
        self._scan = [Row._make(row) for row in found] if read.way == TABLE_SCAN else None
        total = sum(version.row.bal for version in self._ledger.of(found))
        if is_apart or own or total == (right := self._episode.start.total):
            return None
        return Flaw(
            "wrong-total", statement, f"{read.way} had a wrong total", f"The bank has {right}.", f"It got {total}."
        )

    def _write(self, statement: Statement, write: Write) -> Flaw | None:
        old = [*self._old, *write.old]
        if statement.error:
            is_judged = statement.code == DUPLICATE and write.count is not None
            return self._duplicate(statement, old, [*self._new, *write.new]) if is_judged else None
        self._old = old
        self._new += write.made(statement.first_id)
        if statement.count == write.count or self._is_contested(statement, old):
            return None
        found = f"TiDB reported {count(statement.count, 'affected row')}."
        if write.count is None:
            what = "an INSERT passed although a constraint forbids its last row"
            return Flaw("broken-constraint", statement, what, "It must fail.", found)
        what = f"{_verb(statement)} affected {count(statement.count, 'row')} instead of {write.count}"
        rows = f"replace {row_words(write.old)}, which its transaction had read" if write.old else "only add rows"
        return Flaw(
            "wrong-count", statement, what, f"It should {rows}.", found, write.old, statement.count > write.count
        )

    def _duplicate(self, statement: Statement, old: Sequence[Row], new: Sequence[Row]) -> Flaw | None:
        """Return a flaw unless another row may have had one of the new values of ``u``. All other keys are fresh."""
        during = self._txn.begin.start, statement.end
        for row in (row for row in new if row.u is not None):
            holders = [each.row for each in self._ledger.holders_of(row.u or 0, *during) if each.maker is not self._txn]
            # TiDB checks a shared value row by row, or at COMMIT. So a row counts even if the transaction replaces it.
            twins = [other for other in (*old, *new) if other.u == row.u and (row.u or 0) < 0 and other is not row]
            if any(other not in old for other in holders) or any(other.id != row.id or not row.id for other in twins):
                return None
        if self._is_contested(statement, old):
            return None
        return false_duplicate(statement, _verb(statement))


def false_duplicate(statement: Statement, name: str) -> Flaw:
    """Return the flaw of a statement, called ``name``, that failed with a duplicate which did not exist."""
    expected, found = "No other row had this key.", f"TiDB answered: {printable(statement.error)}."
    return Flaw("false-duplicate", statement, f"{name} failed with a false duplicate", expected, found)


def _verb(statement: Statement) -> str:
    return printable(statement.sql.partition(" ")[0], 20)


def _against_scan(statement: Statement, read: Read, scan: Sequence[Row]) -> Flaw | None:
    """Compare a read with the scan of the table at the same snapshot."""
    defaults = {name: int(name[1:]) for name in read.columns if name not in Row._fields}
    rows = (row._asdict() | defaults for row in scan if matches(row, read.where))
    expected, found = Counter(tuple(row[name] for name in read.columns) for row in rows), Counter(statement.rows)
    if expected == found:
        return None
    source = "At the same snapshot, the table has"
    return _difference("ways-differ", statement, read, source, (expected - found, found - expected))


def _difference(
    name: str, statement: Statement, read: Read, source: str, rows: tuple[Counter[Any], Counter[Any]]
) -> Flaw:
    missing, surplus = rows
    lacks = [f"missed {count(missing.total(), 'row')}"] if missing else []
    extra = [f"returned {count(surplus.total(), 'wrong row')}"] if surplus else []
    columns = f"({', '.join(read.columns)})"
    expected = f"{source} {columns} = {row_words(missing.elements())}." if missing else f"{source} no such row."
    found = f"The statement got {count(len(statement.rows), 'row')}"
    found += f", with {columns} = {row_words(surplus.elements())}." if surplus else "."
    return Flaw(
        name, statement, f"{read.way} {listed(lacks + extra)}", expected, found, [*missing.elements()], bool(surplus)
    )


def _lost_updates(ledger: Ledger) -> Iterator[Flaw]:
    for version in ledger.versions.values():
        committed = sorted((txn for txn in version.spenders if txn.done < math.inf), key=lambda txn: txn.done)
        if len(committed) > 1:
            what = "two transactions replaced the same version of a row"
            expected = f"{committed[0].begin.session} has replaced {row_words([version.row])}, so this one must fail."
            yield Flaw("lost-update", committed[1].statements[-1], what, expected, "Both have committed.")


def _repeated_ids(episode: Episode) -> Iterator[Flaw]:
    """Yield each ID that TiDB generated again after it had given it to a transaction that has committed."""
    inserts = [
        (statement, made.id, txn)
        for txn in episode.txns
        for statement in txn.statements
        if isinstance(write := statement.intent, Write) and not statement.error
        for row, made in zip(write.new, write.made(statement.first_id), strict=True)
        if not row.id
    ]
    taken: dict[int, Statement] = {}
    for statement, generated, txn in sorted(inserts, key=lambda insert: insert[0].end):
        if first := taken.get(generated):
            expected = f"{first.node} had given it to {first.session}, which has committed."
            yield Flaw("repeated-id", statement, "TiDB generated an ID again", expected, f"It got {generated}.")
        elif txn.done < math.inf:
            taken[generated] = statement
