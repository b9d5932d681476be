"""Transactions that know whose versions they read, and what follows from that about the writes of each key."""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import accumulate
from typing import Any, Final, NamedTuple

from quorumquake.harness.core.op import INFO, OK

Key = Any  # a number or a text; None for the only register of a history


@dataclass(eq=False, slots=True)
class TracedTxn:
    """A transaction. It also stands for the version of each key that it wrote.

    Attributes:
        begin, end: the positions of its invocation and completion; -1 for a writer of which only the name is known.
        fresh: whether it must see all that was acknowledged before it began. A read of an old snapshot need not.
        read_ts: the timestamp of all its reads.
        reads: the writer of each version that it read.
        absent: the accounts that it did not find, although they are never closed.
        writes: for each key that it wrote, the writer of the version that it built on; None if that is unknown.
        lists: the writers of all elements, for each list that it read.
        stores: the stores that answered its reads.
        store_of: the store that answered for a key, where that is known.
        money: what it added to each account.
    """

    begin: int = -1
    end: int = -1
    outcome: str = INFO
    f: str = ""
    fresh: bool = True
    final: bool = False
    start_ts: int | None = None
    read_ts: int | None = None
    commit_ts: int | None = None
    reads: dict[Key, TracedTxn] = field(default_factory=dict)
    absent: frozenset[Key] = frozenset()
    writes: dict[Key, TracedTxn | None] = field(default_factory=dict)
    lists: dict[Key, list[TracedTxn]] = field(default_factory=dict)
    stores: tuple[str, ...] = ()
    store_of: dict[Key, str] = field(default_factory=dict)
    money: dict[Key, int] = field(default_factory=dict)

    def must_see(self, write: TracedTxn) -> bool:
        """Whether the write was acknowledged before this transaction began, or committed before its timestamp."""
        if write.outcome != OK or write is self:
            return False
        if self.read_ts is not None and write.commit_ts is not None and write.commit_ts <= self.read_ts:
            return True
        return self.fresh and write.end < self.begin


NOTHING: Final = TracedTxn(outcome=OK)  # the writer of what a key has before its first write


class Kept(NamedTuple):
    """What the final reads of a key hold.

    Attributes:
        writers: the writers of the versions that they returned, and of all that those build on.
        oldest: the writers at which this knowledge ends; ``NOTHING`` if ``writers`` is complete.
        certain: False if some of ``writers`` may be missing, too.
    """

    writers: set[TracedTxn]
    oldest: list[TracedTxn]
    certain: bool = True


class TracedVersions:
    """The transactions of a history, or of a part of it.

    Args:
        txns: in the order of their completions.
        kept: what the final reads hold, for the keys of which the transactions alone do not say it.

    Attributes:
        acknowledged: the acknowledged writes of each key.
        children: the writes that build on each version of a key.
        readers: the transactions that read it.
        lost: each acknowledged write that the final reads lack, with the first write of its dead branch.
    """

    def __init__(self, txns: list[TracedTxn], kept: dict[Key, Kept]) -> None:
        self.txns = txns
        self.acknowledged: dict[Key, list[TracedTxn]] = defaultdict(list)
        self.children: dict[tuple[Key, TracedTxn], list[TracedTxn]] = defaultdict(list)
        self.readers: dict[tuple[Key, TracedTxn], list[TracedTxn]] = defaultdict(list)
        finals: dict[Key, list[TracedTxn]] = defaultdict(list)
        for txn in txns:
            for key, parent in txn.writes.items():
                if txn.outcome == OK:
                    self.acknowledged[key].append(txn)
                if parent is not None:
                    self.children[key, parent].append(txn)
            for key, version in txn.reads.items():
                self.readers[key, version].append(txn)
                if txn.final:
                    finals[key].append(txn)
        self.kept = {key: _kept_by(key, reads) for key, reads in finals.items()} | kept
        last = [txn for txn in txns if txn.final]
        self.lost = {
            (key, write): root
            for key in self.kept
            for write, root in self._lost_of(key)
            if any(read.must_see(write) for read in finals.get(key, last))
        }
        self._later: dict[Key, _LaterWrites] = {}
        self._next: dict[tuple[Key, TracedTxn], list[TracedTxn]] = {}

    def _lost_of(self, key: Key) -> Iterator[tuple[TracedTxn, TracedTxn]]:
        """Yield each acknowledged write of ``key`` that the final reads lack, and the oldest lost write it builds on.

        The second may be the write itself.
        """
        kept = self.kept[key]
        roots: dict[TracedTxn, TracedTxn] = {}
        for write in self.acknowledged[key]:
            if write in kept.writers:
                continue
            root = write
            for root in ancestors(key, write):
                if root in roots or root.writes.get(key) in kept.writers:
                    break
            root = roots[write] = roots.get(root, root)
            branches_off = len(kept.oldest) == 1 and root.writes.get(key) in kept.writers
            if branches_off or all(oldest.outcome == OK and oldest.end < write.begin for oldest in kept.oldest):
                yield write, root

    def undecided(self) -> Iterator[TracedTxn]:
        """Yield acknowledged writes that replaced the same version, where no final read says which one remained."""
        for (key, _), children in self.children.items():
            rivals = [child for child in children if child.outcome == OK and (key, child) not in self.lost]
            if len(rivals) > 1:
                yield from rivals

    def successors(self, key: Key, version: TracedTxn) -> list[TracedTxn]:
        """Return acknowledged writes that are certainly newer than this version and not lost, the earliest ones."""
        if (key, version) not in self._next:
            if key not in self._later:
                self._later[key] = _LaterWrites([w for w in self.acknowledged[key] if (key, w) not in self.lost])
            children = self.children.get((key, version), [])
            behind = [
                grandchild
                for child in children
                if child.outcome != OK
                for grandchild in self.children.get((key, child), [])
            ]
            direct = [write for write in (*children, *behind) if write.outcome == OK and (key, write) not in self.lost]
            self._next[key, version] = direct + self._later[key].after(version)
        return self._next[key, version]


class _LaterWrites:
    """Finds among the acknowledged writes of a key the first ones that follow a version, by time and by timestamp."""

    def __init__(self, writes: list[TracedTxn]) -> None:
        by_begin = sorted(writes, key=lambda write: write.begin)
        self._begins = [write.begin for write in by_begin]
        self._first_ended = list(accumulate(reversed(by_begin), lambda a, b: a if a.end < b.end else b))[::-1]
        self._dated = sorted((write for write in writes if write.commit_ts), key=lambda write: write.commit_ts or 0)
        self._timestamps = [write.commit_ts or 0 for write in self._dated]

    def after(self, version: TracedTxn) -> list[TracedTxn]:
        if version.outcome != OK:
            return []
        place = bisect_right(self._begins, version.end)
        found = self._first_ended[place : place + 1]
        if version.commit_ts or version is NOTHING:
            place = bisect_right(self._timestamps, version.commit_ts or 0)
            found += self._dated[place : place + 1]
        return found


def ancestors(key: Key, version: TracedTxn) -> Iterator[TracedTxn]:
    """Yield a version, the one that it builds on, and so on. In a broken history they can form a cycle."""
    seen: set[TracedTxn] = set()
    current: TracedTxn | None = version
    while current is not None and current not in seen:
        seen.add(current)
        yield current
        current = current.writes.get(key)


def _kept_by(key: Key, reads: list[TracedTxn]) -> Kept:
    if all(key in read.lists for read in reads):
        return Kept({NOTHING, *(writer for read in reads for writer in read.lists[key])}, [NOTHING])
    lines = [list(ancestors(key, version)) for version in dict.fromkeys(read.reads[key] for read in reads)]
    return Kept({write for line in lines for write in line}, list(dict.fromkeys(line[-1] for line in lines)))
