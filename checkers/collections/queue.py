"""Check queues: each element is dequeued once, in the order of the enqueues. After Jepsen's ``total-queue``.

- ``unexpected``: an element was dequeued before any operation tried to enqueue it, or after all tries failed.
- ``duplicated``: an element was dequeued more often than enqueued.
- ``lost``: an element was acknowledged more often before a successful drain began than it was ever dequeued. A dequeue
  of unknown outcome may have taken one element, a drain any number. If they may have taken all that is missing, the
  answer is unknown.
- ``out-of-order``: the enqueue of a was acknowledged before that of b began, but b was dequeued before the dequeue of a
  began. Elements that were enqueued several times count here only if they were dequeued too seldom.

A dequeue that finds the queue empty proves no loss, because brokers hide elements for a while. But an element that is
missing then and ever after makes the answer unknown. So do enqueues of which nothing was dequeued.
"""

import re
from typing import Final

import numpy as np

from quorumquake.checkers.arrays import Calls, calls_of, first_of_each, last_where, rows_of, running_maximum
from quorumquake.checkers.collections.operations import describe, describe_absence, number_elements, shorten
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import FAIL_CODE, INFO_CODE, OK_CODE

_NEVER: Final = 2**62
_EMPTY: Final = re.compile(r"(?i)empty|exhausted|nothing|\b(nil|none)\b|not.?found|no.?(mess|msg|elem|item|job|data)")


class QueueChecker:
    """The checker of queues. Its time is O(n log n)."""

    name = "queue"

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Find lost, unexpected and reordered elements. The history needs the columns of ``QueueEncoder``."""
        del context
        takes = calls_of(history, "dequeue", "drain")
        drains = calls_of(history, "drain")
        unknown_takes = int((takes.outcome == INFO_CODE).sum())
        unknown_drain = bool((drains.outcome == INFO_CODE).any())
        elements = _Elements(history, calls_of(history, "enqueue"), takes.where(takes.outcome == OK_CODE))

        evidence = FoundAnomalies()
        elements.find_unexpected(evidence)
        elements.find_disorder(evidence, all_takes_known=not unknown_takes)
        excused = _NEVER if unknown_drain else unknown_takes
        missing = elements.missing_at(int(drains.invoked[drains.outcome == OK_CODE].max(initial=-1)))
        left = elements.missing_at(_NEVER)
        note = ""
        if len(missing) > excused:
            evidence.add_all("lost", missing, elements.explain_lost)
        elif "out-of-order" not in evidence.counts:
            elements.find_overtaken(evidence, excused)
        if 0 < len(missing) <= excused:
            note = f"{len(missing)} elements are missing, but operations of unknown outcome may have dequeued them"
        elif len(left) > len(missing):
            note = elements.doubt(takes, left[len(missing) :])
        details = {
            "enqueued": int((elements.adds.outcome == OK_CODE).sum()),
            "dequeued": len(elements.taken),
            "never_dequeued": len(left),
            "drained": bool((drains.outcome == OK_CODE).any()),
        }
        unchecked = "no final drain, so the elements left in the queue were not checked"
        return evidence.verdict(
            self.name, note, details=details, assumed=[unchecked] if len(left) > len(missing) else []
        )


def _found_empty(history: HistoryLike, completed: int) -> bool:
    """Return whether a dequeue or drain returned nothing, or failed without another reason than an empty queue."""
    op = history.op(completed)
    if history.type[completed] == OK_CODE:
        return op.value is None
    return history.type[completed] == FAIL_CODE and (not op.error or bool(_EMPTY.search(str(op.error))))


def _count_up(elements: Longs) -> Longs:
    """Return for each entry how many equal ones come before it."""
    order = np.argsort(elements, kind="stable")
    before = np.empty(len(elements), np.int64)
    before[order] = np.arange(len(elements)) - last_where(first_of_each(elements[order]))
    return before


class _Elements:
    """The elements, numbered from 0, and what happened to each of them.

    Attributes:
        adds: all enqueues.
        taken: for each row that a dequeue or drain returned, its element.
        tries: how often each element was enqueued; failed enqueues do not count.
        takes: how often each element was dequeued.
        acknowledged: when the first enqueue of each element succeeded.
    """

    def __init__(self, history: HistoryLike, adds: Calls, took: Calls) -> None:
        self._history = history
        self.adds = adds
        self._took = took
        self._owner, rows = rows_of(history, took.completed)
        total, self._added, self.taken = number_elements(history, adds, rows)
        tried = adds.outcome != FAIL_CODE
        ok = adds.outcome == OK_CODE
        self.tries = np.bincount(self._added[tried], minlength=total)
        self.takes = np.bincount(self.taken, minlength=total)
        self._begun, self.acknowledged, self._dequeued = (np.full(total, _NEVER) for _ in range(3))
        np.minimum.at(self._begun, self._added[tried], adds.invoked[tried])
        np.minimum.at(self.acknowledged, self._added[ok], adds.completed[ok])
        np.minimum.at(self._dequeued, self.taken, took.completed[self._owner])
        self._dequeue_begun = np.full(total, -1)
        np.maximum.at(self._dequeue_begun, self.taken, took.invoked[self._owner])

    def find_unexpected(self, evidence: FoundAnomalies) -> None:
        """Report elements that were dequeued too early or too often."""
        early = self._took.completed[self._owner] < self._begun[self.taken]
        evidence.add_all("unexpected", np.flatnonzero(early), self._explain_unexpected)
        often = (self.takes > self.tries) & (self.tries > 0)
        evidence.add_all("duplicated", np.flatnonzero(often), self._explain_duplicated)

    def find_disorder(self, evidence: FoundAnomalies, *, all_takes_known: bool) -> None:
        """Report ``out-of-order`` for elements that were dequeued before an element that was enqueued earlier.

        With ``all_takes_known``, an earlier element that was never dequeued counts too.
        """
        dequeue_begun = self._dequeue_begun.copy()
        if all_takes_known:
            dequeue_begun[self.takes == 0] = _NEVER
        once = (self.tries == 1) & (self.takes <= 1)
        before = np.flatnonzero(once & (self.acknowledged < _NEVER))
        before = before[np.argsort(self.acknowledged[before], kind="stable")]
        if not len(before):
            return
        latest, place = running_maximum(dequeue_begun[before])
        after = np.flatnonzero(once & (self.takes == 1))
        at = np.searchsorted(self.acknowledged[before], self._begun[after]) - 1
        wrong = (at >= 0) & (latest[at] > self._dequeued[after])
        pairs = np.stack((before[place[at[wrong]]], after[wrong]), axis=1)
        evidence.add_all("out-of-order", pairs, self._explain_disorder)

    def find_overtaken(self, evidence: FoundAnomalies, excused: int) -> None:
        """Report elements that were never dequeued although a later element was.

        Report nothing if there are at most ``excused`` of them, because so many may have been taken unseen.
        """
        tried = np.flatnonzero(self.adds.outcome != FAIL_CODE)
        # An element that came out n times came from its nth enqueue or a later one.
        reached = tried[_count_up(self._added[tried]) < self.takes[self._added[tried]]]
        if not len(reached):
            return
        later = int(self.adds.invoked[reached[-1]])

        def explain(add: int) -> Explained:
            first, text = self._describe_missing(add)
            return [first, later], f"{text}, although {describe(self._history, later)} began later and was dequeued."

        overtaken = self.missing_at(later)
        if len(overtaken) > excused:
            evidence.add_all("out-of-order", overtaken, explain)

    def missing_at(self, position: int) -> Longs:
        """Return the enqueues that were acknowledged before ``position`` and have no matching dequeue, in order."""
        early = np.flatnonzero((self.adds.outcome == OK_CODE) & (self.adds.completed < position))
        early = early[np.argsort(self.adds.completed[early])]
        return early[_count_up(self._added[early]) >= self.takes[self._added[early]]]

    def doubt(self, takes: Calls, left: Longs) -> str:
        """Return why elements that were never dequeued may be lost; empty if they may still wait in the queue.

        ``left`` has the numbers of their enqueues; ``takes`` are the operations that dequeue.
        """
        later = takes.where((takes.invoked > self.adds.completed[left[0]]) & (takes.completed >= 0))
        for invoked, completed in zip(later.invoked[::-1].tolist(), later.completed[::-1].tolist(), strict=True):
            if _found_empty(self._history, completed):
                empty = f"{describe(self._history, invoked)} found nothing"
                return f"{self._describe_missing(int(left[0]))[1]}, and {empty}: end the test with a drain"
        return "" if len(self.taken) else "nothing was dequeued, so all elements may be lost: end the test with a drain"

    def explain_lost(self, add: int) -> Explained:
        """Explain that the element of an enqueue is missing."""
        invoked, text = self._describe_missing(add)
        return [invoked], f"{text}, and a later drain ended."

    def _describe_missing(self, add: int) -> tuple[int, str]:
        invoked = int(self.adds.invoked[add])
        takes = int(self.takes[self._added[add]])
        at = self._history.number(int(self.adds.completed[add]))
        text = f"{describe(self._history, invoked)} was acknowledged at index {at}"
        if not takes:
            return invoked, f"{text}, but no operation dequeued it"
        times = "once" if takes == 1 else f"{takes} times"
        return invoked, f"{text}, but the element was dequeued only {times}, which is less often than it was enqueued"

    def _enqueues(self, element: int) -> list[int]:
        return self.adds.invoked[self._added == element].tolist()

    def _dequeues(self, element: int) -> list[int]:
        return self._took.invoked[self._owner[self.taken == element]].tolist()

    def _explain_unexpected(self, row: int) -> Explained:
        invoked, completed = (int(column[self._owner[row]]) for column in self._took[:2])
        value = self._history.op(completed).value
        if isinstance(value, list):
            value = value[row - int(np.searchsorted(self._owner, self._owner[row]))]
        tries, reason = describe_absence(self._history, self.adds.where(self._added == self.taken[row]), "enqueue")
        return [invoked, *tries], f"{describe(self._history, invoked)} returned {shorten(value)}, {reason}"

    def _explain_duplicated(self, element: int) -> Explained:
        adds = self._enqueues(element)
        takes = self._dequeues(element)
        tries = int(self.tries[element])
        times = "once" if tries == 1 else f"{tries} times"
        where = ", ".join(f"index {self._history.number(take)}" for take in takes[:5])
        text = (
            f"{describe(self._history, adds[0])} was invoked {times}, but the element was dequeued {len(takes)} times"
        )
        return [*adds[:3], *takes[:5]], f"{text} ({where})."

    def _explain_disorder(self, pair: list[int]) -> Explained:
        (first, *_), (second, *_) = map(self._enqueues, pair)
        late, (early, *_) = map(self._dequeues, pair)
        then = f"was dequeued only from index {self._history.number(late[0])} on" if late else "was never dequeued"
        at = self._history.number(int(self.acknowledged[pair[0]]))
        acknowledged = f"{describe(self._history, first)} was acknowledged at index {at}"
        text = (
            f"{acknowledged}, before {describe(self._history, second)} began. But the "
            f"second element was dequeued first (index {self._history.number(early)}), and the first one {then}."
        )
        return [first, second, early, *late[:1]], text
