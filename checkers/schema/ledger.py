"""The model of an episode's rows: all versions, and which of them a read must show, or may.

It uses the times at which the clients sent and received, and no timestamp of TiDB. A snapshot has each transaction that
was acknowledged before its BEGIN was sent, and none whose COMMIT was sent after that BEGIN had returned. It may have
any other one, but only as a whole.
"""

import math
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import combinations

from quorumquake.checkers.schema.episodes import Episode, Txn
from quorumquake.harness.records.schema.entries import Read, Row, Value, Where


@dataclass(eq=False)
class Version:
    """A row that a transaction has left, and the others that replaced it and may have committed."""

    row: Row
    maker: Txn
    spenders: list[Txn] = field(default_factory=list)

    @property
    def gone(self) -> float:
        """By when it was surely replaced."""
        return min((txn.done for txn in self.spenders), default=math.inf)

    def may_live(self, start: int, end: int) -> bool:
        """Return whether it may have been current at some moment of this time."""
        return self.maker.sent <= end and start <= self.gone

    def precedes(self, other: Version) -> bool:
        """Return whether it was surely replaced when the other one came."""
        return other.maker in self.spenders or self.gone < other.maker.sent


def matches(row: Row, where: Where) -> bool:
    """Return whether a row meets a condition."""
    return all(getattr(row, name) in values for name, values in where.items())


class Ledger:
    """The versions of an episode. A read that shows a transaction proves that it has committed by then."""

    def __init__(self, episode: Episode) -> None:
        self.versions: dict[tuple[Value, ...], Version] = {
            row: Version(row, txn) for txn in episode.txns for row in txn.new if row not in txn.old
        }
        self._having: dict[tuple[str, Value], list[Version]] = defaultdict(list)
        for version in self.versions.values():
            for field_and_value in zip(Row._fields, version.row, strict=True):
                self._having[field_and_value].append(version)
        for txn in episode.txns:
            for version in self.of(txn.old) if txn.sent < math.inf else ():
                version.spenders.append(txn)
            for statement in txn.statements:
                is_whole_row = isinstance(statement.intent, Read) and statement.intent.columns == Row._fields
                for version in self.of(statement.rows) if is_whole_row else ():
                    if version.maker is not txn and version.maker.sent <= statement.end:
                        version.maker.done = min(version.maker.done, statement.end)

    def of(self, rows: Iterable[tuple[Value, ...]]) -> list[Version]:
        """Return the versions of those rows that a transaction has left."""
        return [self.versions[row] for row in rows if row in self.versions]

    def matching(self, where: Where) -> Collection[Version]:
        """Return the versions that meet a condition."""
        if not where:
            return self.versions.values()
        name, values = next(iter(where.items()))
        return [v for value in dict.fromkeys(values) for v in self._having[name, value] if matches(v.row, where)]

    def bounds(
        self, where: Where, during: tuple[int, int], seen: Sequence[tuple[Value, ...]] | None, hidden: Collection[Row]
    ) -> tuple[list[Row], set[Row]]:
        """Return the rows that a read must show, and all that it may show.

        Args:
            where: its condition.
            during: its snapshot was taken at some moment of this time.
            seen: its answer, if that is one snapshot of all rows. It then decides the transactions that it shows.
            hidden: the versions that the reader itself has replaced.
        """
        start, end = during
        decided = {version.maker: True for version in self.of(seen or ())}

        def is_in(txn: Txn) -> bool | None:
            return False if txn.sent > end else True if txn.done < start else decided.get(txn)

        def is_kept(version: Version) -> bool:
            return all(is_in(txn) is False for txn in version.spenders)

        versions = [v for v in self.matching(where) if v.may_live(start, end) and v.row not in hidden]
        if seen is not None:
            decided = {version.maker: False for version in versions if is_kept(version)} | decided
        possible = [v for v in versions if is_in(v.maker) is not False and not any(map(is_in, v.spenders))]
        return [v.row for v in possible if is_in(v.maker) and is_kept(v)], {version.row for version in possible}

    def is_contested(self, txn: Txn, rows: Iterable[tuple[Value, ...]], time: int) -> bool:
        """Return whether another transaction may have replaced one of these rows by this time."""
        return any(other is not txn and other.sent <= time for version in self.of(rows) for other in version.spenders)

    def holders_of(self, u: int, start: int, end: int) -> list[Version]:
        """Return the versions that may have had this value of ``u`` at some moment of this time."""
        return [version for version in self._having["u", u] if version.may_live(start, end)]

    def may_have_twins(self, start: int, end: int) -> bool:
        """Return whether two rows may have shared a value of ``u`` at some moment of this time."""
        values = {version.row.u for version in self.versions.values() if version.row.u is not None}
        pairs = (pair for u in values for pair in combinations(self.holders_of(u, start, end), 2))
        return any(one.row.id != two.row.id and not one.precedes(two) and not two.precedes(one) for one, two in pairs)
