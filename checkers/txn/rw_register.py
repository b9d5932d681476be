"""Derives the versions and reads of an rw-register history, and explains its anomalies.

The last write of a transaction to a key is a version. If the transaction had read the key before, this version replaced
the one that it read. The order of other versions is open. Only the first read of a key is external, and only if the
transaction has not written the key before. Later reads must agree with it (axiom INT of Cerone, Bernardi and Gotsman,
*A Framework for Transactional Consistency Models with Atomic Visibility*, 2015).
"""

from itertools import pairwise
from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import grouped, last_of_each
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.graph.dsg import NONE, GraphInput, Versions
from quorumquake.checkers.txn.columns import READ, WRITE, MicroOps, Transactions, Written, written
from quorumquake.checkers.txn.explain import TxnNarrator
from quorumquake.checkers.txn.facts import Facts, Groups, committed_of, groups_of, several, without_cycles
from quorumquake.harness.core.arrays import Integers, Ints
from quorumquake.harness.history.columns import FAIL_CODE
from quorumquake.harness.history.interning import NIL


class RegisterFacts(NamedTuple):
    """The facts of an rw-register history.

    Attributes:
        facts: the facts that lists have, too. ``odd`` has reads; for ``internal`` also the row that each contradicts.
        lost: for each lost update, the versions that replaced the same one.
        cycles: versions that replaced each other in a cycle.
    """

    facts: Facts
    lost: list[list[int]]
    cycles: list[list[int]]


class _Installed(NamedTuple):
    writer: Ints
    key: Ints
    write: Ints
    of_write: Ints  # the version that each write installed, or NONE
    place: Integers  # the position of the write of each version in the groups, without the initial versions


class _ResolvedReads(NamedTuple):
    row: Integers  # the external reads
    version: Ints  # the version that each of them read
    first: Ints  # for each place in the groups, the version that it read if it begins its group; otherwise NONE
    odd: dict[str, Integers]


def register_facts(txns: Transactions, ops: MicroOps) -> RegisterFacts:
    """Derive a register history's committed transactions, versions, reads, and anomalies that need no cycle search."""
    is_read = ops.what == READ
    wrote = written(ops, txns.status, is_read & (ops.value != NIL))
    shown = np.flatnonzero(wrote.seen >= 0)
    committed = committed_of(txns.status, ops.txn[shown], wrote.txn.take(wrote.seen[shown]))

    groups = groups_of(ops, np.flatnonzero(committed.take(ops.txn) & (is_read | (ops.what == WRITE))))
    writes = ops.what[groups.row] == WRITE
    installed = _installed(ops, wrote, groups, np.flatnonzero(writes))
    reads = _reads(ops, txns, wrote, groups, installed.of_write, np.flatnonzero(~writes))
    parent = np.concatenate((np.full(len(ops.keys), NONE, np.int32), reads.first[groups.begin[installed.place]]))
    parent, cycles = without_cycles(parent)
    children = np.flatnonzero(parent >= 0)
    lost = [children[places].tolist() for places in several(parent[children].astype(np.int64))]
    facts = Facts(
        txns,
        ops,
        wrote,
        committed,
        Versions(installed.writer, parent),
        installed.key,
        installed.write,
        ops.txn[reads.row],
        reads.version,
        reads.row,
        reads.odd,
    )
    return RegisterFacts(facts, lost, cycles)


def _installed(ops: MicroOps, wrote: Written, groups: Groups, writes: Integers) -> _Installed:
    """Return the initial version of each key, and one version for each transaction's last write to a key.

    ``groups`` sorts the micro-operations by transaction and key; ``writes`` has the positions of the writes in it.
    """
    m = len(ops.keys)
    last = writes[last_of_each(groups.code[writes])]
    write = wrote.of_row[groups.row[last]]
    of_write = np.full(len(wrote.row), NONE, np.int32)
    of_write[write] = np.arange(m, m + len(write), dtype=np.int32)
    initial = np.full(m, NONE, np.int32)
    return _Installed(
        np.concatenate((initial, wrote.txn.take(write))),
        np.concatenate((np.arange(m, dtype=np.int32), wrote.key.take(write))),
        np.concatenate((initial, write)),
        of_write,
        last,
    )


def _reads(  # noqa: PLR0917 (a part of register_facts)
    ops: MicroOps, txns: Transactions, wrote: Written, groups: Groups, of_write: Ints, at: Integers
) -> _ResolvedReads:
    """Return the version that each read saw, and the anomalous reads by anomaly name.

    ``groups`` sorts the micro-operations by transaction and key; ``at`` has the positions of the reads in it.
    ``of_write`` maps writes to versions.
    """
    row = groups.row[at]
    seen = wrote.seen[row].astype(np.int64)
    is_nil = ops.value[row] == NIL
    # The last entry is for values that no write shows.
    version, writer = (np.append(column, np.int32(NONE))[seen] for column in (of_write, wrote.txn))
    version[is_nil] = ops.key[row[is_nil]]
    is_own = writer == ops.txn[row]
    own = np.flatnonzero(is_own)
    version[own] = NONE

    is_first = groups.begin[at] == at
    later = np.flatnonzero(~is_first)
    internal = later[ops.value[row[later]] != ops.value[groups.row[at[later] - 1]]]
    strange = np.flatnonzero((version < 0) & ~is_own)
    garbage = strange[seen[strange] < 0]
    strange = strange[seen[strange] >= 0]
    is_aborted = txns.status[writer[strange]] == FAIL_CODE
    odd: dict[str, Integers] = {
        "G1a": np.sort(row[strange[is_aborted]]),
        "G1b": np.sort(row[strange[~is_aborted]]),
        "garbage-read": np.sort(row[garbage]),
        "future-read": np.sort(row[own[wrote.row[seen[own]] > row[own]]]),
        "internal": np.stack((row[internal], groups.row[at[internal] - 1]), axis=1),
    }
    first = np.full(len(groups.row), NONE, np.int32)
    first[at] = version
    first[at[later]] = NONE
    is_first[internal] = True  # a read that contradicts the one before it is external, too
    external = is_first & (version >= 0)
    return _ResolvedReads(row[external], version[external], first, odd)


_END: Final = 1 << 62

Pairs = tuple[Ints, Ints]


def orders_of(facts: Facts, case: GraphInput, *, linearizable: bool) -> tuple[Pairs, Pairs]:
    """Derive the order of versions from the order of the transactions that read or wrote them, for ``--key-order``.

    This holds for stores in which each key is ``linearizable`` (by real time), or sequentially consistent (by process).

    Returns:
        Pairs of an earlier and a later version, without those that follow from others; and the impossible pairs, in
        which the initial version comes later.
    """
    written = np.flatnonzero(facts.versions.writer >= 0)
    txn = np.concatenate((facts.read_txn, facts.versions.writer[written])).astype(np.int64)
    version = np.concatenate((facts.read_version, written)).astype(np.int64)
    # If a transaction read a version and replaced it, both count, in this order.
    line = facts.version_key[version].astype(np.int64)
    if not linearizable:
        line = line * (int(case.process.max(initial=0)) + 1) + case.process[txn]
    order = np.lexsort((version, txn, line))
    txn, version, line = txn[order], version[order], line[order]
    ended = np.where(case.intervals.completed[txn] >= 0, case.intervals.completed[txn].astype(np.int64), _END)
    begun = case.intervals.invoked[txn].astype(np.int64)
    earlier: list[int] = []
    later: list[int] = []
    for part in grouped(np.arange(len(txn)), line):
        _ordered_pairs(version[part].tolist(), begun[part].tolist(), ended[part].tolist(), earlier, later)
    one, other = np.array(earlier, np.int32), np.array(later, np.int32)
    backwards = facts.versions.writer[other] < 0 if len(other) else np.zeros(0, bool)
    return (one[~backwards], other[~backwards]), (one[backwards], other[backwards])


def _ordered_pairs(
    version: list[int], begun: list[int], ended: list[int], earlier: list[int], later: list[int]
) -> None:
    """Append to ``earlier`` and ``later`` the versions of two accesses if one ended before the other began.

    The first three lists describe the accesses to one key, sorted by invocation. Pairs that follow from others are left
    out.
    """
    waiting: list[int] = []  # accesses that may directly precede the next one
    for at, start in enumerate(begun):
        done = [one for one in waiting if ended[one] < start]
        latest = max((begun[one] for one in done), default=-1)
        for one in done:
            # If another access lies between the two, this pair follows from others.
            if ended[one] >= latest and version[one] != version[at]:
                earlier.append(version[one])
                later.append(version[at])
        waiting = [one for one in waiting if ended[one] >= latest]
        waiting.append(at)


class RegisterNarrator(TxnNarrator):
    """Explains the dependencies and the anomalies of transactions over registers."""

    def _replaced(self, version: int, by: int) -> str:
        parent = self.facts.versions.parent[by]
        value = self.value(self.row_of(by))
        how = "read that and replaced it with" if parent == version else "later replaced it with"
        return f"{self.writer(version)} {self.written(version)}, and {self.writer(by)} {how} {value}."

    def _missed(self, read: int, version: int) -> str:
        facts = self.facts
        writer = self.writer(version)
        row = self.row_of(version)
        if facts.versions.parent[version] == facts.read_version[read]:
            return f"{self._seen(read)}, which {writer} overwrote with {self.value(row)}."
        return f"{self._seen(read)}, an earlier version than {self.value(row)}, which {writer} wrote."

    def _writer_of_read(self, row: int) -> int:
        return int(self.facts.written.txn[self.facts.written.seen[row]])

    def cycle(self, versions: list[int]) -> Explained:
        """Explain that these versions replaced each other in a cycle."""
        writer = self.facts.versions.writer
        txns = [int(writer[version]) for version in versions]
        steps = " ".join(
            f"{self.writer(a)} {self.written(a)}, and {self.writer(b)} read that and {self.written(b)}."
            for a, b in pairwise([*versions, versions[0]])
        )
        return txns, f"versions of one key replaced each other in a cycle. {steps}"

    def backwards(self, pair: list[int]) -> Explained:
        """Explain that a version would have to precede the initial version, which a later read returned."""
        facts = self.facts
        version, initial = pair
        row = self.row_of(version)
        writer = int(facts.versions.writer[version])
        read = int(facts.read_row[np.flatnonzero(facts.read_version == initial)[0]])
        wrote = f"{self.value(row)} to {self.key(row)}"
        return [writer], f"{self.describe(writer)} had written {wrote} when it was read as {self.value(read)}."

    def lost_update(self, versions: list[int]) -> Explained:
        """Explain that several transactions read the same version and replaced it."""
        facts = self.facts
        txns = [int(facts.versions.writer[version]) for version in versions]
        cycle = self.rw_cycle(*txns[:2])
        read = (facts.read_txn == txns[0]) & (facts.read_version == facts.versions.parent[versions[0]])
        row = int(facts.read_row[np.flatnonzero(read)[0]])
        text = (
            f"{len(txns)} transactions read {self.key(row)} as {self.value(row)}, and each "
            f"replaced it: {self._listed(txns)}. {' '.join(edge.why for edge in cycle)} "
            f"Whichever came first, its update is lost."
        )
        return txns, text, cycle

    def aborted(self, row: int) -> Explained:
        """Explain that the read in ``row`` returned a value of a failed transaction."""
        writer = self._writer_of_read(row)
        text = f"{self._read(row)}, but {self.describe(writer)} wrote that and failed."
        return [self._txn(row), writer], text

    def garbage(self, row: int) -> Explained:
        """Explain that the read in ``row`` returned a value that no transaction wrote."""
        return [self._txn(row)], f"{self._read(row)}, but no transaction wrote {self.value(row)} to it."

    def intermediate(self, row: int) -> Explained:
        """Explain that the read in ``row`` returned a value that its writer overwrote in the same transaction."""
        writer = self._writer_of_read(row)
        text = f"{self._read(row)}, but {self.describe(writer)} overwrote that before it ended."
        return [self._txn(row), writer], text

    def future(self, row: int) -> Explained:
        """Explain that the read in ``row`` returned a value that its own transaction wrote later."""
        return [self._txn(row)], f"{self._read(row)}, but it wrote that later."

    def internal(self, pair: list[int]) -> Explained:
        """Explain that a read contradicts an earlier read or write of its transaction."""
        row, before = pair
        did = "read it as" if self.facts.ops.what[before] == READ else "written"
        return [self._txn(row)], f"{self._read(row)}, after it had {did} {self.value(before)}."


def anomalies(found: RegisterFacts, narrator: RegisterNarrator) -> FoundAnomalies:
    """Count and explain the register anomalies in ``found`` that need no dependency cycle, such as aborted reads."""
    odd = found.facts.odd
    evidence = FoundAnomalies(found.facts.txns.invocation)
    evidence.add_all("cyclic-versions", found.cycles, narrator.cycle)
    evidence.add_all("lost-update", found.lost, narrator.lost_update)
    evidence.add_all("G1a", odd["G1a"], narrator.aborted)
    evidence.add_all("garbage-read", odd["garbage-read"], narrator.garbage)
    evidence.add_all("G1b", odd["G1b"], narrator.intermediate)
    evidence.add_all("future-read", odd["future-read"], narrator.future)
    evidence.add_all("internal", odd["internal"], narrator.internal)
    return evidence
