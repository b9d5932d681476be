"""Derives the versions and reads of a list-append history, and explains its anomalies.

The timeline of a key gives the order of its versions: adjacent elements of one transaction are one version. Elements
that no read shows come after those that were seen, in an unknown order.
"""

from typing import NamedTuple

import numpy as np

from quorumquake.checkers.arrays import first_of_each, last_of_each, last_where
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.graph.dsg import NONE, Versions
from quorumquake.checkers.txn.columns import DIVERGING, ELEMENT, READ, WRITE, MicroOps, Transactions, Written, written
from quorumquake.checkers.txn.explain import TxnNarrator
from quorumquake.checkers.txn.facts import Facts, Groups, committed_of, groups_of, several
from quorumquake.checkers.txn.list_anomalies import ListReads, Lists, contradictions, lists_of, odd_groups, odd_lists
from quorumquake.harness.core.arrays import Integers, Ints, Mask
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.history.columns import FAIL_CODE


class AppendFacts(NamedTuple):
    """The facts that registers have, too, and those of lists alone.

    ``lost`` has for each lost update the reads of the transactions that read the same list and appended to it.
    """

    facts: Facts
    lists: Lists
    lost: list[Integers]


class _Placed(NamedTuple):
    """The versions with a known position, beginning with the initial ones."""

    writer: Ints
    parent: Ints
    key: Ints
    last: Ints  # the last write in each version
    newest: Ints  # the last version of each key


class _Chain(NamedTuple):
    """The versions that the elements of the timelines belong to.

    Attributes:
        shown: for each element the version that a list shows if it ends there, or ``NONE``.
        first: the position of each append in the timelines, or ``NONE``.
        kept: whether each element is part of a version with a known position.
    """

    shown: Ints
    first: Ints
    kept: Mask


def append_facts(txns: Transactions, ops: MicroOps) -> AppendFacts:
    """Derive a list-append history's committed transactions, versions, reads, and anomalies other than cycles."""
    wrote = written(ops, txns.status, ops.what == ELEMENT)
    visible = np.flatnonzero(wrote.seen >= 0)
    committed = committed_of(txns.status, ops.txn[visible], wrote.txn[wrote.seen[visible]])
    lists = lists_of(ops, committed)
    acts = (lists.what == WRITE) | (lists.what == READ) | (lists.what == DIVERGING)
    groups = groups_of(ops, np.flatnonzero(acts & committed[ops.txn]))

    versions, key, last, chain = _versions(ops, wrote, committed, lists)
    intermediate = _intermediate(ops, wrote, groups)
    context = ListReads(txns, ops, wrote, committed, lists, groups, chain.first, chain.kept, intermediate)
    odd = odd_lists(context)
    inside, seen_inside = odd_groups(context)
    read_row, read_version = _external_reads(ops, lists, groups, chain, seen_inside)
    own = versions.writer[read_version] == ops.txn[read_row]
    # After its own appends, a transaction reads the version before them together with these.
    begins_with_write = lists.what[groups.row[groups.begin]] == WRITE
    later = groups.row[begins_with_write & (lists.what[groups.row] == READ) & (ops.value[groups.row] > 0)]
    behind = chain.shown[lists.timelines.start[ops.key[later]] + ops.value[later] - 1]
    extended = (behind >= 0) & (versions.writer[behind] == ops.txn[later]) & (versions.parent[behind] >= 0)
    read_row = np.concatenate((read_row[~own], later[extended]))
    read_version = np.concatenate((read_version[~own], versions.parent[behind[extended]]))
    facts = Facts(
        txns,
        ops,
        wrote,
        committed,
        versions,
        key,
        last,
        ops.txn[read_row],
        read_version,
        read_row,
        odd | inside,
    )
    return AppendFacts(facts, lists, _lost(ops, lists, groups))


def _versions(ops: MicroOps, wrote: Written, committed: Mask, lists: Lists) -> tuple[Versions, Ints, Ints, _Chain]:
    """Derive the versions of all keys from the committed appends.

    Return the versions, the key of each, the last write of each, and the mapping from the positions in each key's
    longest list to versions.
    """
    line = lists.timelines
    write = wrote.seen[line.element]
    places = np.arange(len(write), dtype=np.int32)
    first = np.full(len(wrote.row), NONE, np.int32)
    there = np.flatnonzero(write >= 0)[::-1]
    first[write[there]] = there
    trusted = places - line.start[line.key] < line.trusted[line.key]
    kept = trusted & (write >= 0)
    kept[kept] = committed[wrote.txn[write[kept]]] & (first[write[kept]] == places[kept])

    at = np.flatnonzero(kept)
    placed, number = _placed(line.key[at], wrote.txn[write[at]], write[at], len(ops.keys))
    of_write = np.full(len(wrote.row), NONE, np.int32)
    of_write[write[at]] = number
    open_writes = np.flatnonzero(committed[wrote.txn] & (of_write < 0))
    further = _unplaced(wrote, open_writes, placed, of_write)

    shown = np.full(len(places), NONE, np.int32)
    shown[at] = number
    # A list that ends with another element shows the version before. Beyond the trusted prefix it shows its own.
    before = last_where(kept)
    inside = np.flatnonzero(trusted & ~kept)
    has = before[inside] >= line.start[line.key[inside]]
    shown[inside] = np.where(has, shown[before[inside]], line.key[inside])
    outside = np.flatnonzero(~trusted & (write >= 0))
    shown[outside] = of_write[write[outside]]

    parent = np.concatenate((placed.parent, np.full(len(further), NONE, np.int32)))
    versions = Versions(np.concatenate((placed.writer, wrote.txn[further])), parent)
    key = np.concatenate((placed.key, wrote.key[further]))
    return versions, key, np.concatenate((placed.last, further)), _Chain(shown, first, kept)


def _placed(key: Ints, writer: Ints, write: Ints, m: int) -> tuple[_Placed, Ints]:
    """Form the initial versions of ``m`` keys, and one version per run of list elements with the same writer.

    The arrays have the key, transaction and append of each element, sorted by key and position in the list.

    Returns:
        The versions, and the version of each element.
    """
    begins = first_of_each(key, writer)
    number = (m - 1 + np.cumsum(begins)).astype(np.int32)
    own_key = key[begins]
    parent = np.arange(m - 1, m - 1 + len(own_key), dtype=np.int32)
    opens = first_of_each(own_key)
    parent[opens] = own_key[opens]
    keys = np.arange(m, dtype=np.int32)
    newest = keys.copy()
    newest[own_key] = np.arange(m, m + len(own_key), dtype=np.int32)
    initial = np.full(m, NONE, np.int32)
    placed = _Placed(
        np.concatenate((initial, writer[begins])),
        np.concatenate((initial, parent)),
        np.concatenate((keys, own_key)),
        np.concatenate((initial, write[last_of_each(number)])),
        newest,
    )
    return placed, number


def _unplaced(wrote: Written, writes: Integers, placed: _Placed, of_write: Ints) -> Ints:
    """Form versions from the appends in ``writes``, whose list position is unknown; return the last append of each.

    If the last element that was seen is by the same transaction, its later appends belong to that version.

    ``of_write`` maps appends to versions, and is updated.
    """
    tail = placed.newest[wrote.key[writes]]
    same = placed.writer[tail] == wrote.txn[writes]
    same[same] = wrote.row[placed.last[tail[same]]] < wrote.row[writes[same]]
    of_write[writes[same]] = tail[same]
    rest = writes[~same]
    rest = rest[np.argsort(wrote.row[rest], kind="stable")]
    code = wrote.txn[rest].astype(np.int64) * len(placed.newest) + wrote.key[rest]
    order = np.argsort(code, kind="stable")
    ends = last_of_each(code[order])
    number = len(placed.writer) + np.cumsum(ends) - ends
    of_write[rest[order]] = number
    return rest[order[ends]].astype(np.int32)


def _intermediate(ops: MicroOps, wrote: Written, groups: Groups) -> Mask:
    """For each append, whether its transaction appended to the same key again."""
    writes = np.flatnonzero(ops.what[groups.row] == WRITE)
    found = np.zeros(len(ops.what), bool)
    found[groups.row[writes[~last_of_each(groups.code[writes])]]] = True
    return found[wrote.row]


def _external_reads(
    ops: MicroOps, lists: Lists, groups: Groups, chain: _Chain, seen_inside: Integers
) -> tuple[Integers, Ints]:
    """Return the indices of the reads of other transactions' state, and the version that each saw.

    These are a transaction's first access to a key, if it reads a prefix of the key's longest list, and the reads in
    ``seen_inside``. Reads that match no version are left out.
    """
    row = groups.row[groups.begin == np.arange(len(groups.row))]
    row = np.concatenate((row[lists.what[row] == READ], seen_inside))
    length, key = ops.value[row], ops.key[row]
    version = key.copy()
    some = np.flatnonzero(length > 0)
    version[some] = chain.shown[lists.timelines.start[key[some]] + length[some] - 1]
    return row[version >= 0], version[version >= 0]


def _lost(ops: MicroOps, lists: Lists, groups: Groups) -> list[Integers]:
    writes = np.flatnonzero(ops.what[groups.row] == WRITE)
    begin = groups.begin[writes]
    first = begin[last_of_each(begin)]
    read: Integers = groups.row[first]
    read = read[lists.what[read] == READ]
    place = lists.timelines.start[ops.key[read]] + ops.key[read] + ops.value[read]
    count = np.bincount(place, minlength=1)
    some = count[place] > 1
    read, place = read[some], place[some]
    return sorted((read[same] for same in several(place)), key=lambda rows: int(rows[0]))


class AppendNarrator(TxnNarrator):
    """Explains the dependencies and the anomalies of transactions over lists."""

    wrote = "appended"

    def __init__(self, history: HistoryLike, found: AppendFacts) -> None:
        super().__init__(history, found.facts)
        self._lists = found.lists

    def _replaced(self, version: int, by: int) -> str:
        facts = self.facts
        second = self.writer(by)
        row = self.row_of(by)
        begins = f"{self.writer(version)} {self.written(version)}"
        witness = self._witness(int(facts.version_write[by]))
        if witness >= 0:
            reader = self.name(int(facts.ops.txn[witness]))
            return f"{begins}, and {second} appended {self.value(row)} after that: {reader} read {self.value(witness)}."
        if facts.versions.parent[by] < 0 and facts.versions.parent[version] < 0:
            return f"{begins}, and {second} appended {self.value(row)}, which must come after that."
        return f"{begins}, which was read without {self.value(row)}, so {second} appended that later."

    def _witness(self, write: int) -> int:
        """Return the index of a read whose list has the element of append number ``write``; -1 if none is found."""
        rows = np.flatnonzero(self.facts.written.seen == write)
        if not len(rows):
            return -1
        ops = self.facts.ops
        row = int(rows[0])
        while self._lists.what[row] not in (READ, DIVERGING):
            row -= 1
            if ops.what[row] == WRITE:
                return -1
        return row

    def _missed(self, read: int, version: int) -> str:
        return f"{self._seen(read)}, without {self.value(self.row_of(version))}, which {self.writer(version)} appended."

    def _writes(self, row: int) -> list[tuple[int, int]]:
        """Return (index in ``MicroOps``, number of its append or -1) per element that the read ``row`` returned."""
        rows = self._lists.elements(self.facts.ops, row)
        return list(zip(rows.tolist(), self.facts.written.seen[rows].tolist(), strict=True))

    def duplicates(self, row: int) -> Explained:
        """Explain that the list read in ``row`` contains an element twice."""
        passed: set[int] = set()
        for element, write in self._writes(row):
            if write in passed:
                return [self._txn(row)], f"{self._read(row)}, which contains {self.element(element)} twice."
            passed.add(write)
        raise AssertionError("a duplicate was found before")

    def garbage(self, row: int) -> Explained:
        """Explain that the list read in ``row`` has an element that no transaction appended."""
        element = next(element for element, write in self._writes(row) if write < 0)
        return [self._txn(row)], f"{self._read(row)}, but no transaction appended {self.element(element)} to it."

    def aborted(self, row: int) -> Explained:
        """Explain that the list read in ``row`` has an element of a failed transaction."""
        wrote = self.facts.written
        status = self.facts.txns.status
        write = next(w for _, w in self._writes(row) if w >= 0 and status[wrote.txn[w]] == FAIL_CODE)
        writer = int(wrote.txn[write])
        what = self.value(int(wrote.row[write]))
        text = f"{self._read(row)}, but {what} was appended by {self.describe(writer)}, which failed."
        return [self._txn(row), writer], text

    def intermediate(self, row: int) -> Explained:
        """Explain that the list read in ``row`` ends between two appends of one transaction."""
        write = self._writes(row)[-1][1]
        writer = int(self.facts.written.txn[write])
        what = self.value(int(self.facts.written.row[write]))
        text = f"{self._read(row)}, which ends with {what}, but {self.describe(writer)} appended more to it after that."
        return [self._txn(row), writer], text

    def diverging(self, row: int) -> Explained:
        """Explain that of two lists of one key, neither is a prefix of the other."""
        ops = self.facts.ops
        lists = self._lists
        agreed = int(lists.common[row])
        same_key = (
            (ops.key == ops.key[row]) & (lists.what == READ) & (ops.value > agreed) & self.facts.committed[ops.txn]
        )
        other = int(np.flatnonzero(same_key)[0])
        text = f"{self._read(row)}, and {self._read(other)}: neither list is a prefix of the other."
        return [self._txn(row), self._txn(other)], text

    def own_order(self, pair: list[int]) -> Explained:
        """Explain that a list shows two appends of one transaction in the wrong order."""
        ops = self.facts.ops
        wrote = self.facts.written
        line = self._lists.timelines
        first, second = pair
        write = int(np.flatnonzero(wrote.row == second)[0])
        place = int(np.flatnonzero(wrote.seen[line.element] == write)[0]) - int(line.start[ops.key[first]])
        reads = (ops.key == ops.key[first]) & (self._lists.what == READ) & (ops.value > place)
        read = int(np.flatnonzero(reads & self.facts.committed[ops.txn])[0])
        one, other = self.value(first), self.value(second)
        text = (
            f"{self.describe(self._txn(first))} appended {one} before {other} to {self.key(first)}, "
            f"but {self._read(read)}."
        )
        return [self._txn(first), self._txn(read)], text

    def dirty_update(self, pair: list[int]) -> Explained:
        """Explain that an element of a committed transaction follows an element of a failed one."""
        wrote, ops = self.facts.written, self.facts.ops
        failed, above = (int(wrote.seen[element]) for element in pair)
        txns = [int(wrote.txn[failed]), int(wrote.txn[above])]
        row = int(wrote.row[above])
        text = (
            f"{self.describe(txns[0])} failed, but {self.describe(txns[1])} appended "
            f"{self.value(row)} to {self.key(row)} after its "
            f"{self.value(int(wrote.row[failed]))}: {self.name(int(ops.txn[pair[1]]))} read "
            f"{self.value(pair[1])}."
        )
        return txns, text

    def lost_update(self, rows: np.ndarray) -> Explained:
        """Explain that several transactions read the same list and appended to it."""
        txns = [self._txn(row) for row in rows]
        text = (
            f"{len(txns)} transactions read {self.key(int(rows[0]))} as {self.value(int(rows[0]))}, and "
            f"each appended to that: {self._listed(txns)}. Whichever came first, the others did not see its update."
        )
        return txns, text

    def future(self, row: int) -> Explained:
        """Explain that the list read in ``row`` has an element that its reader appended later."""
        ops = self.facts.ops
        found = contradictions(self._beside(row), ops, self._lists)
        value = next(values[0] for name, at, values in found if name == "future-read" and at == row)
        later = next(other for other in self._beside(row) if ops.what[other] == WRITE and ops.value[other] == value)
        return [self._txn(row)], f"{self._read(row)}, which contains {self.value(later)}, but it appended that later."

    def internal(self, row: int) -> Explained:
        """Explain that the list read in ``row`` contradicts earlier reads and appends of its transaction."""
        before = [other for other in self._beside(row) if other < row]
        is_write = [bool(self._lists.what[other] == WRITE) for other in before]
        last = next((at for at in reversed(range(len(before))) if not is_write[at]), 0)
        said = [
            f"{'appended' if wrote else 'read it as'} {self.value(other)}"
            for other, wrote in zip(before[last:], is_write[last:], strict=True)
        ]
        return [self._txn(row)], f"{self._read(row)}, after it had {' and '.join(said)}."

    def _beside(self, row: int) -> list[int]:
        """Return the indices of all reads and appends with the same transaction and key as micro-operation ``row``."""
        ops = self.facts.ops
        mine = np.flatnonzero((ops.txn == ops.txn[row]) & (ops.key == ops.key[row]))
        return mine[np.isin(self._lists.what[mine], (WRITE, READ, DIVERGING))].tolist()


def anomalies(found: AppendFacts, narrator: AppendNarrator) -> FoundAnomalies:
    """Count and explain the list anomalies in ``found`` that need no dependency cycle, such as aborted reads."""
    odd = found.facts.odd
    evidence = FoundAnomalies(found.facts.txns.invocation)
    evidence.add_all("duplicate-elements", odd["duplicate-elements"], narrator.duplicates)
    evidence.add_all("lost-update", found.lost, narrator.lost_update)
    evidence.add_all("dirty-update", odd["dirty-update"], narrator.dirty_update)
    evidence.add_all("G1a", odd["G1a"], narrator.aborted)
    evidence.add_all("garbage-read", odd["garbage-read"], narrator.garbage)
    evidence.add_all("incompatible-order", odd["incompatible-order"], narrator.diverging)
    evidence.add_all("incompatible-order", odd["own-order"], narrator.own_order)
    evidence.add_all("G1b", odd["G1b"], narrator.intermediate)
    evidence.add_all("future-read", odd["future-read"], narrator.future)
    evidence.add_all("internal", odd["internal"], narrator.internal)
    return evidence
