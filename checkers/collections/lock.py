"""Check locks: at any time at most one process holds a lock. After Jepsen's ``mutex``.

The lock is free at first, and successful acquires and releases must take turns in an order that fits real time. Any
process may release the lock. Its holder cannot acquire it again.

This decides it without a search. When an operation completes, it takes effect, unless it did so before. If the lock is
not in the right state for that, an open operation of the other kind takes effect first: the one that completes first,
because the others can still wait. Operations of unknown outcome never complete, so they wait longest. If no such
operation is open, there is no order.
"""

from heapq import heappop, heappush
from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import Calls, calls_of, f_code
from quorumquake.checkers.collections.operations import describe
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.models import LINEARIZABLE
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import FAIL_CODE, OK_CODE

ACQUIRE: Final = "acquire"
RELEASE: Final = "release"


class LockEncoder:
    """The ``RowEncoder`` of locks: ``acquire`` and ``release``, which have no value."""

    name = "lock"
    version = 1
    fields: tuple[str, ...] = ()
    row_fields: tuple[str, ...] = ()

    def encode(self, op: Op) -> tuple[tuple[int, ...], tuple[int, ...]]:
        """Validate an operation on a lock. Return two empty tuples, because locks need no columns.

        Raises:
            ValueError: the operation is malformed.
        """
        if op.is_regular and op.f not in (ACQUIRE, RELEASE):
            raise ValueError(f"a lock has no operation {op.f!r}, only {ACQUIRE}, {RELEASE}")
        if op.is_regular and op.type == INVOKE and op.value is not None:
            raise ValueError(f"the value of an {op.f} must be nil, or [LOCK, nil] if there are several locks")
        return (), ()


class _Conflict(NamedTuple):
    """An operation that succeeded in the wrong state of the lock, and the one that had caused that state, or -1."""

    call: int
    before: int


class LockChecker:
    """The checker of locks. Its time is O(n log n). It reports the first contradiction."""

    name = "lock"

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Check that the acquires and releases of one lock have an order with at most one holder at a time."""
        del context
        calls = calls_of(history, ACQUIRE, RELEASE)
        calls = calls.where(calls.outcome != FAIL_CODE)
        acquires = history.f[calls.invoked] == f_code(history, ACQUIRE)
        evidence = FoundAnomalies()
        conflict = _first_conflict(calls, acquires.tolist())
        if conflict is not None:
            explain = _acquired_while_held if acquires[conflict.call] else _released_while_free
            name = "acquired-while-held" if acquires[conflict.call] else "released-while-free"
            evidence.add(name, explain, history, calls, conflict)
        details = {"acquired": int((acquires & (calls.outcome == OK_CODE)).sum())}
        return evidence.verdict(self.name, models={LINEARIZABLE: conflict is None}, details=details, rest="unknown")


def _first_conflict(calls: Calls, acquires: list[bool]) -> _Conflict | None:
    """Return the first lock operation that no valid order allows, with the one before it; None if all are valid.

    ``acquires`` says for each call whether it acquires the lock or releases it.
    """
    never = int(max(calls.invoked.max(initial=0), calls.completed.max(initial=0))) + 1
    ends = np.where(calls.outcome == OK_CODE, calls.completed, never).tolist()
    events = [(at, call) for call, at in enumerate(calls.invoked.tolist())]
    events += [(at, call) for call, at in enumerate(ends) if at < never]
    waiting: tuple[list[tuple[int, int]], list[tuple[int, int]]] = ([], [])  # open releases, open acquires
    has_begun = [False] * len(ends)
    is_done = [False] * len(ends)
    is_held = False
    last = -1
    for _, call in sorted(events):
        acquired = acquires[call]
        if not has_begun[call]:
            has_begun[call] = True
            heappush(waiting[acquired], (ends[call], call))
            continue
        if is_done[call]:
            continue
        if acquired is is_held:
            others = waiting[not acquired]
            while others and is_done[others[0][1]]:
                heappop(others)
            if not others:
                return _Conflict(call, last)
            is_done[heappop(others)[1]] = True
        is_done[call] = True
        is_held = acquired
        last = call
    return None


def _acquired_while_held(history: HistoryLike, calls: Calls, conflict: _Conflict) -> Explained:
    first, second = (int(calls.invoked[call]) for call in (conflict.before, conflict.call))
    holders = [int(history.process[at]) for at in (first, second)]
    text = f"{_succeeded(history, calls, conflict.call)}, but {_succeeded(history, calls, conflict.before)}, and no "
    text += "release can have come between them: "
    if holders[0] == holders[1]:
        return [first, second], f"{text}process {holders[0]} acquired the lock twice."
    return [first, second], f"{text}the lock had two holders, the processes {holders[0]} and {holders[1]}."


def _released_while_free(history: HistoryLike, calls: Calls, conflict: _Conflict) -> Explained:
    second = int(calls.invoked[conflict.call])
    text = f"{_succeeded(history, calls, conflict.call)}, but "
    if conflict.before < 0:
        return [second], f"{text}no process can have acquired the lock before."
    text += f"{_succeeded(history, calls, conflict.before)}, and no acquire can have come between them."
    return [int(calls.invoked[conflict.before]), second], text


def _succeeded(history: HistoryLike, calls: Calls, call: int) -> str:
    return (
        f"{describe(history, int(calls.invoked[call]))} succeeded at index {history.number(int(calls.completed[call]))}"
    )
