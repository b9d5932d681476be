"""The version history of a key: who wrote and who read each version, and the order that the history proves.

The page calls it the life of the key.
"""

import enum
from collections import Counter, defaultdict
from collections.abc import Collection, Hashable, Sequence
from itertools import pairwise
from operator import itemgetter
from typing import Any, Final

import msgspec

from quorumquake.harness.core.op import FAIL, OK
from quorumquake.harness.core.text import printable

NO_WRITER: Final = -1  # no operation of the history wrote this version
_NAME: Final = 80  # characters of a key


class VersionOrdering(enum.StrEnum):
    """What the order of a key's versions rests on. The values are sentences for the reader."""

    NUMBERS = "In the order of the version numbers: each transfer wrote the number that it had read, plus one."
    LISTS = (
        "In the order of the longest list that was read; every other read is a prefix of it. "
        "A read stands beside its last element."
    )
    COMMITS = "In the order of the commit timestamps that the database reported."
    DISAGREE = (
        "The reads disagree about the order of the elements, so no order is proved. "
        "The rows are in the order in which the writes began. A read stands beside its last element."
    )
    UNPROVED = (
        "The rows are in the order in which the writes began. "
        "Writes that overlap may have taken effect in another order."
    )
    EVENTS = (
        "The history does not say which write a read saw. The rows are in the order in which the operations began; "
        "those that overlap may have taken effect in another order."
    )


class RowCertainty(enum.IntEnum):
    """How certain the position of a row in a key's version history is."""

    ORDERED = 0
    TIED = 1  # another row has the same version number or timestamp
    UNKNOWN = 2
    NO_VERSION = 3  # the row of the operations that failed, or whose result is unknown


class KeyWrite(msgspec.Struct, frozen=True, gc=False):
    """A write; ``rank`` is its version number or commit timestamp, if it has one."""

    op: int
    version: Hashable
    outcome: str
    rank: int | None


class VersionRow(msgspec.Struct, frozen=True, gc=False):
    """A row in a key's version history: a version or a single event, with its writer and its readers."""

    text: str
    writer: int
    place: RowCertainty
    readers: Collection[int]


class VersionHistory:
    """Collects what the operations did with one key. Operations are numbered from 0, and are added in this order.

    Attributes:
        number: the number of the key, in the order of first use.
        order: the order that the ranks give.
        texts: each version in words.
        ranks: the ranks that are known without a write, such as the rank of the initial version.
        readers: the operations that read each version.
        others: operations that name the key without a known effect or result.
    """

    def __init__(self, number: int) -> None:
        self.number = number
        self.order = VersionOrdering.COMMITS
        self.texts: dict[Hashable, str] = {}
        self.ranks: dict[Hashable, int] = {}
        self.writes: list[KeyWrite] = []
        self.readers: defaultdict[Hashable, list[int]] = defaultdict(list)
        self.others: list[int] = []
        self._longest: list[Any] = []

    def read_list(self, elements: list[Any]) -> None:
        """Keep the longest list that was read, and note a disagreement if the shorter is no prefix of it."""
        short = elements
        if len(elements) > len(self._longest):
            short, self._longest = self._longest, elements
        if self._longest[: len(short)] != short:
            self.order = VersionOrdering.DISAGREE

    def rows(self) -> tuple[VersionOrdering, list[VersionRow]]:
        """Return what the order of this key's versions rests on, and table rows with their writers and readers."""
        writes = [write for write in self.writes if write.outcome != FAIL]
        possible = {write.version for write in writes}
        repeats = len(possible) < len(writes) or None in possible  # None is also the initial version
        if self.order is VersionOrdering.EVENTS or repeats:
            order = VersionOrdering.EVENTS
            rows = self._events(writes)
        else:
            seen = self.readers.keys() - possible - {None}  # a failed write counts if only it explains a read
            writes = [write for write in self.writes if write.outcome != FAIL or write.version in seen]
            order, rows = self._versions(writes)
        others = {*self.others, *[write.op for write in self.writes if write.outcome == FAIL]}
        if others := others - {write.op for write in writes}:
            rows.append(VersionRow("", NO_WRITER, RowCertainty.NO_VERSION, others))
        return order, rows

    def _events(self, writes: Sequence[KeyWrite]) -> list[VersionRow]:
        """Return a table row for each write and each series of reads of one value, in the order of the operations."""
        events = [(op, False, version) for version, ops in self.readers.items() for op in ops]
        events += [(write.op, True, write.version) for write in writes]
        series: list[tuple[Hashable, int, list[int]]] = []
        for op, wrote, version in sorted(events, key=lambda event: event[:2]):
            if wrote:
                series.append((version, op, []))
            elif series and series[-1][:2] == (version, NO_WRITER):
                series[-1][2].append(op)
            else:
                series.append((version, NO_WRITER, [op]))
        return [VersionRow(self.texts[version], writer, RowCertainty.ORDERED, ops) for version, writer, ops in series]

    def _versions(self, writes: Sequence[KeyWrite]) -> tuple[VersionOrdering, list[VersionRow]]:
        """Return what the order of the versions rests on, and a table row for each version.

        Versions with a known rank (number, commit timestamp or list position) come first, then the others by the time
        of their writes.
        """
        written = {write.version for write in writes}
        unwritten = [KeyWrite(NO_WRITER, version, OK, None) for version in self.readers if version not in written]
        every = sorted(
            [*writes, *unwritten],
            key=lambda write: write.op if write.op != NO_WRITER else self.readers[write.version][0],
        )
        order = self.order
        ranks = dict(self.ranks)
        if order is VersionOrdering.LISTS:
            places = {identity(element): place for place, element in enumerate(self._longest)}
            order = order if len(places) == len(self._longest) else VersionOrdering.DISAGREE
            ranks |= places
        else:
            took_effect = (write for write in writes if write.outcome == OK or write.version in self.readers)
            ranks |= {write.version: write.rank for write in took_effect if write.rank is not None}
            if order is VersionOrdering.COMMITS and not any(write.rank is not None for write in writes):
                order = VersionOrdering.UNPROVED
        if order in (VersionOrdering.DISAGREE, VersionOrdering.UNPROVED):
            every.sort(key=lambda write: write.version not in self.ranks)
            return order, [self._row(write, RowCertainty.ORDERED) for write in every]
        ranked = [(ranks.get(write.version), write) for write in every]
        known = sorted([(rank, write) for rank, write in ranked if rank is not None], key=itemgetter(0))
        tied = {rank for (rank, a), (next_rank, b) in pairwise(known) if rank == next_rank and a.op != b.op}
        rows = [self._row(write, RowCertainty.TIED if rank in tied else RowCertainty.ORDERED) for rank, write in known]
        return order, rows + [self._row(write, RowCertainty.UNKNOWN) for rank, write in ranked if rank is None]

    def _row(self, write: KeyWrite, place: RowCertainty) -> VersionRow:
        return VersionRow(self.texts[write.version], write.op, place, self.readers.get(write.version, ()))


class VersionHistories(dict[Hashable, VersionHistory]):
    """The version history of each key, by its ``identity``. A new key gets an empty one."""

    def __missing__(self, key: Hashable) -> VersionHistory:
        versions = self[key] = VersionHistory(len(self))
        return versions

    def names(self) -> list[str]:
        """Return a name for each key. No two are equal, not even those of 1 and "1"."""
        times: Counter[str] = Counter()
        names = []
        for key in self:
            name = describe(key, _NAME).strip() or '""'
            times[name] += 1
            names.append(name if times[name] == 1 else f"{name} ({times[name]})")
        return names


def identity(value: Any) -> Hashable:
    """Return a hashable key that is equal for equal JSON values. Unlike in Python, ``true`` differs from 1."""
    if type(value) is int or type(value) is str or value is None:
        return value
    return repr(value), printable(value, _NAME)


def describe(token: Hashable, limit: int = 60) -> str:
    """Return a value as text of at most ``limit`` characters, given its hashable form from ``identity``."""
    return printable(token[1] if isinstance(token, tuple) else token, limit)
