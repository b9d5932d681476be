"""Check sets: clients add elements, and reads return all of them. After Jepsen's ``set-full``.

An element is known to be in the set once its add is acknowledged or a read has returned it. The anomalies:

- ``lost``: a known element is missing in the last read, which began after it was known. Elements that only earlier
  reads missed are counted as stale; they are anomalies only if linearizability is requested.
  Under eventual consistency each final read must have all known elements.
- ``unexpected``: a read returned an element before any operation tried to add it, or after all tries failed.
- ``duplicated``: a read returned an element twice.

Linearizability is decided exactly and without a search, because the reads show the order: each must have found all
that a smaller one found. So every operation has its layer: first the adds of what the smallest read found, then the
reads of that size, then the adds of what the next larger ones found besides, and so on; adds that no read found come
last. The history is linearizable if and only if no operation began after one of a later layer had completed.
"""

from functools import partial
from typing import Any, Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import Calls, calls_of, none_follows, rows_of
from quorumquake.checkers.collections.final_reads import (
    MAY_LAG,
    NO_FINAL_READ,
    NOT_READ,
    FinalReadMasks,
    final_reads,
    unread_adds,
)
from quorumquake.checkers.collections.operations import describe, describe_absence, number_elements, shorten
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.models import EVENTUAL, LINEARIZABLE
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Validity, Verdict
from quorumquake.harness.history.columns import FAIL_CODE, OK_CODE

_DISORDER: Final = "non-linearizable"


class SetElements:
    """The checker of sets. Its time is linear in the number of elements read, except for sorting."""

    name = "set"

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Find lost, unexpected and duplicated elements. The history needs the columns of ``SetEncoder``."""
        adds, reads = calls_of(history, "add"), calls_of(history, "read")
        reads = reads.where(reads.outcome == OK_CODE)
        owner, rows = rows_of(history, reads.completed)
        total, added, read = number_elements(history, adds, rows)
        total = max(total, 1)
        details = {"elements": total, "acknowledged": int((adds.outcome == OK_CODE).sum()), "reads": len(reads.invoked)}
        if not len(reads.invoked):
            return Verdict(self.name, "unknown", details=details, note="no read of the set succeeded", shortfall=True)

        evidence = FoundAnomalies()
        explain = _SetExplanations(history, adds, added, reads)
        found, duplicates = _split_duplicates(_ReadElements(owner, read, rows), total)
        del owner, read, rows  # the largest arrays of the check; ``found`` replaces them
        evidence.add_all("duplicated", duplicates, explain.duplicated)
        elements = _ElementTimes(history, adds, added, reads, found, total=total)
        evidence.add_all("unexpected", elements.unexpected(), explain.unexpected)
        evidence.add_all("lost", np.flatnonzero(elements.lost), partial(explain.lost, elements.last_read))

        note = NOT_READ if none_follows(adds, reads) and not len(found.element) else ""
        models: dict[str, Validity] = {}
        if EVENTUAL in context.asked:
            note = elements.check_final_reads(final_reads(history, adds, reads), evidence, explain)
            models[EVENTUAL] = False if evidence.counts else "unknown" if note else True
        details |= elements.count_stale_and_unread()

        linearizable = not evidence.counts
        if linearizable:
            disorder = _find_disorder(history, reads, found, elements.attempted, elements.acknowledged)
            linearizable = not disorder.counts
            if LINEARIZABLE in context.asked:
                evidence = disorder
        models[LINEARIZABLE] = "unknown" if note and linearizable else linearizable
        return evidence.verdict(
            self.name,
            note,
            models=models,
            details=details,
            note="" if evidence.counts else note,
            rest="unknown" if note or LINEARIZABLE in context.asked else True,
            assumed=unread_adds(adds, reads),
            shortfall=bool(note),
        )


class _ReadElements(NamedTuple):
    """The elements that reads returned, as arrays of one length: the numbers of the read, the element and the row."""

    read: Longs
    element: Longs
    row: Longs


def _split_duplicates(returned: _ReadElements, total: int) -> tuple[_ReadElements, Longs]:
    """Return the read elements without repeats within a read, and a table of the repeats.

    Each entry of the table is (read, index in ``history.rows``). ``total`` counts the distinct elements.
    """
    pairs, first, count = np.unique(returned.read * total + returned.element, return_index=True, return_counts=True)
    twice = first[count > 1]
    duplicates = np.stack((returned.read[twice], returned.row[twice]), axis=1)
    return _ReadElements(returned.read[first], pairs % total, returned.row[first]), duplicates


class _ElementTimes:
    """When each element of a set was added and read, as positions in the history; ``history.n`` stands for never.

    Attributes:
        attempted: for each element, where its first add began that did not fail.
        acknowledged: for each element, where an add of it was first acknowledged.
        last_read: the number of the read that began last.
        lost: marks the known elements that the last read lacks. ``check_final_reads`` marks more.
    """

    def __init__(
        self, history: HistoryLike, adds: Calls, added: Longs, reads: Calls, found: _ReadElements, *, total: int
    ) -> None:
        self._reads = reads
        self._found = found
        self._never = int(history.n)
        tried = adds.outcome != FAIL_CODE
        self.attempted = _earliest(added[tried], adds.invoked[tried], total, self._never)
        ok = adds.outcome == OK_CODE
        self.acknowledged = _earliest(added[ok], adds.completed[ok], total, self._never)
        self._known = self.acknowledged.copy()
        np.minimum.at(self._known, found.element, reads.completed[found.read])

        self.last_read = int(np.argmax(reads.invoked))
        in_last = np.zeros(total, bool)
        in_last[found.element[found.read == self.last_read]] = True
        self.lost = (self._known < reads.invoked[self.last_read]) & ~in_last & (self.attempted < self._never)

    def unexpected(self) -> Longs:
        """Return (read, index in ``history.rows``, element) for each element read before any add of it began."""
        found = self._found
        wrong = self.attempted[found.element] > self._reads.completed[found.read]
        return np.stack((found.read[wrong], found.row[wrong], found.element[wrong]), axis=1)

    def check_final_reads(self, final: FinalReadMasks, evidence: FoundAnomalies, explain: _SetExplanations) -> str:
        """Report acknowledged elements that a final read lacks as lost.

        Returns:
            Why the final reads do not prove eventual consistency; empty if they can.
        """
        found = self._found
        owed = (self.acknowledged < self._never) & ~self.lost
        lacks = np.bincount(found.read[owed[found.element]], minlength=len(self._reads.invoked)) < owed.sum()
        for read in np.flatnonzero(lacks & final.certain).tolist():
            missing = np.setdiff1d(np.flatnonzero(owed), found.element[found.read == read])
            evidence.add_all("lost", missing, partial(explain.lost, read))
            owed[missing] = False
            self.lost[missing] = True
        if (lacks & final.likely).any():
            return MAY_LAG
        return "" if final.certain.any() else NO_FINAL_READ

    def count_stale_and_unread(self) -> dict[str, int]:
        """Count the known elements that a read missed but that are not lost, and those that no read followed.

        The keys are ``stale`` and ``never_read``.
        """
        found = self._found
        invoked = self._reads.invoked
        later_reads = len(invoked) - np.searchsorted(invoked, self._known, side="right")
        is_later = invoked[found.read] > self._known[found.element]
        times_found = np.bincount(found.element[is_later], minlength=len(self._known))
        return {
            "stale": int(((times_found < later_reads) & ~self.lost).sum()),
            "never_read": int(((later_reads == 0) & (self._known < self._never)).sum()),
        }


def _earliest(elements: Longs, positions: Longs, total: int, never: int) -> Longs:
    """Return the smallest position of each element; ``never`` if it has none."""
    earliest = np.full(total, never, np.int64)
    np.minimum.at(earliest, elements, positions)
    return earliest


def _element(history: HistoryLike, reads: Calls, read: int, row: int) -> Any:
    """Return the element of read number ``read`` that entry ``row`` of ``history.rows`` encodes."""
    completed = int(reads.completed[read])
    return history.op(completed).value[row - int(history.row_start[completed])]


class _SetExplanations:
    def __init__(self, history: HistoryLike, adds: Calls, added: Longs, reads: Calls) -> None:
        self._history = history
        self._adds = adds
        self._added = added
        self._reads = reads

    def _read(self, read: int, row: int) -> tuple[int, str]:
        """Return the position of a read's invocation, and a phrase that says which element it returned in ``row``."""
        invoked = int(self._reads.invoked[read])
        return invoked, f"{describe(self._history, invoked)} returned {_element(self._history, self._reads, read, row)}"

    def duplicated(self, seen: list[int]) -> Explained:
        invoked, text = self._read(*seen)
        return [invoked], f"{text} more than once."

    def unexpected(self, seen: list[int]) -> Explained:
        read, row, element = seen
        invoked, text = self._read(read, row)
        tries, reason = describe_absence(self._history, self._adds.where(self._added == element), "add")
        return [invoked, *tries], f"{text}, {reason}"

    def lost(self, last: int, element: int) -> Explained:
        tries = self._adds.where(self._added == element)
        acknowledged = tries.where(tries.outcome == OK_CODE)
        read = int(self._reads.invoked[last])
        if len(acknowledged.invoked):
            add = int(acknowledged.invoked[0])
            known = f"was acknowledged at index {self._history.number(int(acknowledged.completed[0]))}"
        else:
            add = int(tries.invoked[0])
            known = "was returned by a read"
        which = "the last" if last == len(self._reads.invoked) - 1 else "a final"
        text = f"{describe(self._history, add)} {known}, but {which} read, which began at index "
        return [add, read], f"{text}{self._history.number(read)}, did not return the element."


def _find_disorder(
    history: HistoryLike, reads: Calls, found: _ReadElements, tried: Longs, known: Longs
) -> FoundAnomalies:
    """Return the evidence against linearizability.

    Args:
        history: the history.
        reads: the reads that succeeded.
        found: what they found; only elements that an operation had tried to add by then.
        tried: for each element, the position where an add of it first began; ``history.n`` if there is none.
        known: for each element, the position where an add of it was first acknowledged; ``history.n`` if there is none.
    """
    evidence = FoundAnomalies()
    explain = _Disorders(history, reads, found)
    size = np.bincount(found.read, minlength=len(reads.invoked))
    sizes, rank = np.unique(size, return_inverse=True)
    level = np.full(len(tried), len(sizes))  # the smallest reads that found the element
    np.minimum.at(level, found.element, rank[found.read])
    expected = np.cumsum(np.bincount(level, minlength=len(sizes) + 1))[rank]
    evidence.add_all(_DISORDER, np.flatnonzero(size != expected), explain.torn)
    if evidence.counts:
        return evidence
    layer = np.concatenate((2 * rank + 1, 2 * level))
    began = np.concatenate((reads.invoked, tried))
    ended = np.concatenate((reads.completed, known))
    soonest = np.full(2 * len(sizes) + 2, history.n)  # where the first operation of a layer completed
    np.minimum.at(soonest, layer, ended)
    later = np.append(np.minimum.accumulate(soonest[::-1])[::-1][1:], [history.n])[layer]  # the same of all later ones
    wrong = np.flatnonzero((began > later) & (began < history.n))
    evidence.add_all(_DISORDER, np.stack((began, later), axis=1)[wrong], explain.late)
    return evidence


class _Disorders:
    """Explains why a set is not linearizable."""

    def __init__(self, history: HistoryLike, reads: Calls, found: _ReadElements) -> None:
        self._history = history
        self._reads = reads
        self._found = found

    def torn(self, read: int) -> Explained:
        """Explain that this read and another read each found an element that the other one lacks."""
        found = self._found
        own = found.element[found.read == read]
        sizes = np.bincount(found.read)
        others = found.read[~np.isin(found.element, own) & (sizes[found.read] <= len(own))]
        other = int(others[0])
        indices = [int(self._reads.invoked[number]) for number in (read, other)]
        one, two = (describe(self._history, index) for index in indices)
        text = f"{one} found {self._missing(read, other)} and not {self._missing(other, read)}, {two} the reverse"
        return sorted(indices), f"{text}: no order of the two adds explains both."

    def late(self, pair: list[int]) -> Explained:
        """Explain that an operation began after another had completed, although the reads order it first.

        ``pair`` has the positions of that invocation and of that completion.
        """
        began, ended = pair
        early = int(self._history.pair[ended])
        before = f"{describe(self._history, early)} had completed at index {self._history.number(ended)}"
        after = f"before {describe(self._history, began)} began"
        if self._history.op(began).f != "read":
            why = "but a read found the later element and not the earlier one"
        elif self._history.op(early).f == "read":
            why = f"but found {self._missing(self._number(early), self._number(began))}, which the later read did not"
        else:
            why = "but the read did not find the element"
        return [early, began], f"{before}, {after}, {why}."

    def _number(self, invoked: int) -> int:
        return int(np.searchsorted(self._reads.invoked, invoked))

    def _missing(self, read: int, other: int) -> str:
        """Return, as text, an element that ``read`` found and ``other`` did not."""
        found = self._found
        own = found.read == read
        row = int(found.row[own & ~np.isin(found.element, found.element[found.read == other])][0])
        return shorten(_element(self._history, self._reads, read, row))
