"""Finds what clients saw go wrong, operation by operation, and groups it by time and keys."""

from bisect import bisect_left
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import accumulate
from typing import Final

from quorumquake.checkers.incidents.versions import NOTHING, Key, TracedTxn, TracedVersions
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.op import FAIL, OK
from quorumquake.harness.core.time import SECOND

# The kinds of incidents.
LOST_WRITES: Final = "lost-writes"
PARTIAL_COMMIT: Final = "partial-commit"
LOST_UPDATE: Final = "lost-update"
STALE_READS: Final = "stale-reads"
FAILED_WRITE: Final = "failed-write-shows"
TIMESTAMPS: Final = "timestamps-out-of-order"
DELETED_KEYS: Final = "deleted-keys-return"
SKIPPED_KEYS: Final = "skipped-keys"
NO_RECOVERY: Final = "no-recovery"
STALL: Final = "stall"
OTHER: Final = "other"

NEAR_NS: Final = 5 * SECOND  # cases that are this close belong together
NEAR_ON_KEY_NS: Final = 15 * SECOND  # and so do these, if they have a key in common


@dataclass(slots=True)
class SymptomCase:
    """An operation that shows a symptom, such as a stale read or a lost write, and the keys concerned.

    Attributes:
        others: the operations that show it: the write that a read missed, the read that showed a failed write ...
        lost: whether the final reads lack its writes of ``keys``.
        raced: whether they are lost because a concurrent transaction replaced the same version.
    """

    txn: TracedTxn
    keys: list[Key] = field(default_factory=list)
    others: list[TracedTxn] = field(default_factory=list)
    lost: bool = False
    raced: bool = False


@dataclass(slots=True)
class SymptomGroup:
    """Cases of one kind that are close to each other, in the order of time, and the losses that they led to."""

    kind: str
    cases: list[SymptomCase]
    led_to: list[SymptomCase] = field(default_factory=list)


def find_groups(versions: TracedVersions, time: Longs) -> list[SymptomGroup]:
    """Return the wrong timestamps, visible failed writes, stale reads and lost writes, grouped by kind and time.

    ``time`` has the time of each entry of the history.
    """
    late = list(_late_timestamps(versions))
    behind = {case.txn for case in late}
    stale = [case for case in _stale_reads(versions) if case.txn not in behind]
    groups = [
        *_grouped(TIMESTAMPS, late, time),
        *_grouped(FAILED_WRITE, _failed_writes(versions), time),
        *_grouped(STALE_READS, stale, time),
    ]
    for group in _grouped(LOST_WRITES, lost_writes(versions), time):
        cause = next((earlier for earlier in groups if _explains(earlier, group, time)), None)
        group.kind = _kind_of_losses(versions, group.cases)
        if cause is not None:
            cause.led_to += group.cases
        elif misreads := _misreads(versions, group.cases):
            groups.append(SymptomGroup(STALE_READS, misreads, group.cases))
        else:
            groups.append(group)
    return [*groups, *_grouped(LOST_UPDATE, _forks(versions), time)]


def is_whole(case: SymptomCase) -> bool:
    """Whether the case concerns all keys that its transaction wrote."""
    return len(case.keys) == len(case.txn.writes)


def _grouped(kind: str, cases: Iterable[SymptomCase], time: Longs) -> list[SymptomGroup]:
    groups: list[SymptomGroup] = []
    keys: set[Key] = set()
    last = 0
    for case in sorted(cases, key=lambda case: case.txn.end):
        now = int(time[case.txn.end])
        if not groups or now - last > (NEAR_NS if keys.isdisjoint(case.keys) else NEAR_ON_KEY_NS):
            groups.append(SymptomGroup(kind, []))
            keys = set()
        groups[-1].cases.append(case)
        keys.update(case.keys)
        last = now
    return groups


def _late_timestamps(versions: TracedVersions) -> Iterator[SymptomCase]:
    """Find operations that got a lower timestamp than one that had ended before they began."""

    def highest(txn: TracedTxn) -> int:
        return txn.commit_ts or (txn.fresh and txn.start_ts) or 0

    ended = [txn for txn in versions.txns if txn.outcome == OK and highest(txn)]
    ends = [txn.end for txn in ended]
    leaders = list(accumulate(ended, lambda a, b: max(a, b, key=highest)))
    for txn in versions.txns:
        place = bisect_left(ends, txn.begin)
        if place and txn.fresh and txn.start_ts and txn.start_ts < highest(leaders[place - 1]):
            yield SymptomCase(txn, list(txn.reads), [leaders[place - 1]])


def _failed_writes(versions: TracedVersions) -> Iterable[SymptomCase]:
    """Find failed operations whose writes a successful one read."""
    found: dict[TracedTxn, SymptomCase] = {}
    for txn in versions.txns:
        if txn.outcome != OK:
            continue
        for key, version in txn.reads.items():
            for writer in txn.lists.get(key, (version,)):
                if writer.outcome == FAIL and key in writer.writes:
                    case = found.setdefault(writer, SymptomCase(writer))
                    if key not in case.keys:
                        case.keys.append(key)
                        case.others.append(txn)
    return found.values()


def _stale_reads(versions: TracedVersions) -> Iterator[SymptomCase]:
    """Find successful operations that missed a write which is not lost."""
    for txn in versions.txns:
        case = SymptomCase(txn)
        if txn.outcome == OK:
            for key, version in txn.reads.items():
                missed = [write for write in versions.successors(key, version) if txn.must_see(write)]
                missed = [write for write in missed if write not in txn.lists.get(key, ())]
                if key in versions.kept and not versions.kept[key].certain:
                    missed = [write for write in missed if (key, write) in versions.readers]
                if missed and (key, txn) not in versions.lost and version.outcome != FAIL:
                    case.keys.append(key)
                    case.others.append(min(missed, key=lambda write: write.end))
        if case.keys:
            yield case


def lost_writes(versions: TracedVersions) -> Iterable[SymptomCase]:
    """Find acknowledged writes that the final reads lack, with the writes that took their place."""
    found: dict[TracedTxn, SymptomCase] = {}
    for (key, write), root in versions.lost.items():
        case = found.setdefault(write, SymptomCase(write, lost=True, raced=True))
        parent = root.writes.get(key)  # in a part of a history, only the name of the root may be known
        kept = versions.kept[key].writers
        rivals = [child for child in versions.children.get((key, parent), ()) if child in kept] if parent else []
        case.keys.append(key)
        case.others += rivals
        case.raced &= any(_overwrote(versions, key, rival, root) for rival in rivals)
    return found.values()


def _kind_of_losses(versions: TracedVersions, cases: list[SymptomCase]) -> str:
    """Classify lost writes as a lost update, a partial commit or plain lost writes, by what most cases show.

    An incomplete commit has lost its locks, so it can overwrite others.
    """
    vanished = [case for case in cases if not case.raced]
    txns = {case.txn for case in vanished}
    if sum(case.raced and txns.isdisjoint(case.others) for case in cases) > len(vanished):
        return LOST_UPDATE
    unseen = [case for case in vanished if not any((key, case.txn) in versions.readers for key in case.keys)]
    return PARTIAL_COMMIT if len(unseen) == len(vanished) and not any(map(is_whole, unseen)) else LOST_WRITES


def _forks(versions: TracedVersions) -> Iterable[SymptomCase]:
    """Find concurrent writes that replaced the same version, where no final read says which of them remained."""
    found: dict[TracedTxn, SymptomCase] = {}
    for (key, _), children in versions.children.items():
        if versions.lost and key in versions.kept and not versions.kept[key].certain:
            continue  # the losses are counted with "at least"
        rivals = [child for child in children if child.outcome == OK and (key, child) not in versions.lost]
        for txn in rivals[1:]:
            if _are_concurrent(rivals[0], txn):
                case = found.setdefault(txn, SymptomCase(txn))
                case.keys.append(key)
                case.others.append(rivals[0])
    return found.values()


def _are_concurrent(one: TracedTxn, other: TracedTxn) -> bool:
    return one.begin < other.end and other.begin < one.end


def _overwrote(versions: TracedVersions, key: Key, winner: TracedTxn, loser: TracedTxn) -> bool:
    """Whether ``winner`` overwrote the concurrent write of ``loser`` to ``key``.

    If not, the loser's write was missing before, or was never there.
    """
    readers = versions.readers.get((key, loser.writes[key] or NOTHING), ())
    # A pessimistic transaction read at some time between its two timestamps.
    missed = any(reader.must_see(loser) for reader in readers if reader.read_ts == reader.start_ts)
    if missed or not _are_concurrent(winner, loser):
        return False
    if (key, loser) in versions.readers or not (winner.commit_ts and loser.commit_ts):
        return True
    return loser.commit_ts <= winner.commit_ts and loser.end < winner.end


def _misreads(versions: TracedVersions, losses: list[SymptomCase]) -> list[SymptomCase]:
    """Return the stale reads that explain all these losses, or none.

    Such a read is the only one that missed the write, and a read that ended after it began still found it.
    """
    found: dict[TracedTxn, SymptomCase] = {}
    for key, root in dict.fromkeys((key, versions.lost[key, case.txn]) for case in losses for key in case.keys):
        parent = root.writes.get(key)
        missed = [reader for reader in versions.readers.get((key, parent or NOTHING), ()) if reader.must_see(root)]
        if parent is None or len(missed) != 1 or missed[0].outcome != OK or key not in missed[0].writes:
            return []
        if missed[0].read_ts != missed[0].start_ts:  # it is pessimistic, and may have read before the write
            return []
        branch = [case.txn for case in losses if versions.lost.get((key, case.txn)) is root]
        if not any(
            reader.end > missed[0].begin for write in branch for reader in versions.readers.get((key, write), ())
        ):
            return []
        case = found.setdefault(missed[0], SymptomCase(missed[0]))
        case.keys.append(key)
        case.others.append(root)
    return sorted(found.values(), key=lambda case: case.txn.end)


def _explains(cause: SymptomGroup, losses: SymptomGroup, time: Longs) -> bool:
    """Whether ``cause``, a group of stale reads or wrong timestamps, explains all the lost writes in ``losses``.

    It does if each write was overwritten by an operation that began during that group, or close to it.
    """
    if cause.kind not in (STALE_READS, TIMESTAMPS):
        return False
    begin = int(time[cause.cases[0].txn.begin]) - NEAR_NS
    end = int(time[cause.cases[-1].txn.end]) + NEAR_NS
    return all(any(begin <= time[rival.begin] <= end for rival in case.others) for case in losses.cases)
