"""The value that registers have before the first write: nil, unless the user or the history says otherwise.

Most tests begin with nil, some with another value, as ``(model/cas-register 0)`` in Jepsen. A read shows the initial
value if it began before a write to its key had completed, and returned what no operation had tried to write to the key
by then. If all such reads returned one value, it is assumed for all keys, unless it may have come from somewhere else,
see ``_Evidence.objection``. A stale read of it is still an anomaly.

A value that is not assumed may be the initial one all the same. The history is then judged with both, and the verdict
is unknown if they differ. In a history that writes each value of a key once, reads of aborted and of later writes to
that key are anomalies, and raise no such doubt.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, NamedTuple

import numpy as np
from msgspec.structs import replace

from quorumquake.checkers.arrays import first_of_each, places_in
from quorumquake.checkers.readings import agreed, in_words
from quorumquake.harness.core.arrays import Integers, Longs, Mask
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.interning import FIRST_INTEGER, NIL, whole
lazy from quorumquake.harness.history.importers.words import says_absent

NEVER: Final = 1 << 62  # a position behind all others
_UNUSED: Final = FIRST_INTEGER - 1  # the code of no value
_SHOWN: Final = 3  # values that are named
_MAELSTROM: Final = "20"  # its error for an absent key


class RegisterAccesses(NamedTuple):
    """Reads or writes of registers.

    Attributes:
        key: the number of the key, from 0.
        value: the code of the value, the same on all keys; ``NIL`` for nil.
        slot: a number for the key and the value together.
        begun: the position of the invocation.
        ended: the position of the completion; ``NEVER`` unless it is ``ok``.
    """

    key: Integers
    value: Integers
    slot: Integers
    begun: Integers
    ended: Integers


class Observed(NamedTuple):
    """What a history shows of its initial value.

    Attributes:
        reads: the reads that happened.
        writes: all attempts to write.
        failed: which of them certainly did not happen.
        keys: the number of keys.
        text: returns the value of a read as text.
        unsuccessful: returns the keys and the invocations of the operations that are not ``ok``.
    """

    reads: RegisterAccesses
    writes: RegisterAccesses
    failed: Mask
    keys: int
    text: Callable[[int], str]
    unsuccessful: Callable[[], tuple[Integers, Integers]]


class Start(NamedTuple):
    """An initial value: its text, and a read that returned it (None for nil)."""

    text: str = "nil"
    read: int | None = None


class Beginning(NamedTuple):
    """The initial values with which a history is judged.

    Attributes:
        start: the one that is assumed.
        assumed: what was assumed, for ``Verdict.assumed``.
        other: another one that may be the true one.
        is_garbage: whether a value that nobody wrote is read. Otherwise ``other`` can only excuse anomalies.
    """

    start: Start = Start()
    assumed: Sequence[str] = ()
    other: Start | None = None
    is_garbage: bool = False


def code_of(value: Any, observed: Integers, read: Callable[[int], Any]) -> int:
    """Return the code of a value in the columns of a history.

    Integers represent themselves. Any other value has another code in each history, so this compares the values.
    ``observed`` has the codes of all values that operations observed; ``read`` returns the value at a place in it.
    """
    if value is None:
        return NIL
    if type(value := whole(value)) is int and FIRST_INTEGER <= value < NIL:
        return value
    codes, places = np.unique(observed[observed < FIRST_INTEGER], return_index=True)
    places = np.flatnonzero(observed < FIRST_INTEGER)[places]
    for code, place in zip(codes.tolist(), places.tolist(), strict=True):
        found = read(place)
        if type(found) is type(value) and found == value:
            return code
    return _UNUSED


def derive_beginning(history: HistoryLike, observed: Observed) -> Beginning:
    """Infer the initial value of the keys from the reads; return it with its assumptions and an alternative, if any."""
    evidence = _Evidence(history, observed)
    shown = evidence.starts(evidence.shows)
    garbage = evidence.starts(evidence.garbage)
    if len(shown) == 1 and shown[0].read is not None and not evidence.objection(shown[0].read):
        other = Start() if Start() in garbage else None
        return Beginning(shown[0], [f"initial value {shown[0].text} assumed"], other, is_garbage=True)
    odd = [start.text for start in evidence.starts(evidence.untried) if start.read is not None]
    several = ", ".join(odd[:_SHOWN])
    if len(odd) > _SHOWN:
        several += ", ..."
    assumed = [f"initial value nil assumed, although {several} was read before any write of it"] if odd else []
    # No initial value explains two values that nobody wrote.
    others = garbage or evidence.starts(evidence.doubtful)[:1]
    other = others[0] if len(others) == 1 and others[0].read is not None else None
    return Beginning(Start(), assumed, other, bool(garbage))


def judge_from(begin: Beginning, judge: Callable[[Start, CheckContext], Verdict], context: CheckContext) -> Verdict:
    """Judge a history with the assumed initial value. If another possible one changes the verdict, it is unknown."""

    def report(verdict: Verdict) -> None:
        verdict.assumed = [*begin.assumed]
        if begin.other is None:
            context.report(verdict)

    context_of_one = replace(context, report=report)
    verdict = judge(begin.start, context_of_one)
    verdict.assumed = [*begin.assumed]
    if begin.other is None or verdict.valid == "unknown" or (verdict.valid and not begin.is_garbage):
        return verdict
    other = judge(begin.other, context_of_one)
    note = (
        f"the history is {in_words(verdict)} if the keys begin with {begin.start.text}, and {in_words(other)} if they "
        f"begin with {begin.other.text}: state the value with --initial"
    )
    merged = agreed(verdict, other, note)
    return merged if merged is verdict else replace(merged, assumed=[])


class _Evidence:
    """Sorts the reads by what they say about the initial value.

    Attributes:
        untried: reads of a value that no operation had tried to write to the key by then.
        shows: those of them that show the initial value.
        garbage: reads that only an initial value explains.
        doubtful: reads that may have returned the initial value, or a written one.
    """

    def __init__(self, history: HistoryLike, observed: Observed) -> None:
        self._history = history
        self._observed = observed
        reads, writes = observed.reads, observed.writes
        order = np.argsort(writes.slot)
        groups = np.flatnonzero(first_of_each(writes.slot[order]))
        at = places_in(writes.slot[order[groups]], reads.slot)

        def earliest(begun: Integers) -> Longs:
            return np.append(np.minimum.reduceat(begun[order].astype(np.int64), groups), [NEVER])[at]

        self._is_reused = len(groups) < len(order)  # the clients write the same values to a key several times
        self._written = np.full(observed.keys, NEVER)  # when the first write to each key completed
        np.minimum.at(self._written, writes.key, writes.ended)
        early = reads.begun < self._written[reads.key]
        tried = earliest(writes.begun)
        self.untried = tried > np.minimum(reads.ended, NEVER - 1)
        if self._is_reused:
            self.garbage = earliest(np.where(observed.failed, NEVER, writes.begun.astype(np.int64))) == NEVER
            self.shows = self.untried & early
        else:
            self.garbage = tried == NEVER
            self.shows = self.untried & early & (self.garbage | (reads.value == NIL))
        self.doubtful = early & self._is_reused

    def starts(self, reads: Mask) -> list[Start]:
        """Return the first few distinct values of the selected reads, as candidates for the initial value."""
        places = np.flatnonzero(reads)
        values = self._observed.reads.value
        places = places[np.sort(np.unique(values[places], return_index=True)[1])][: _SHOWN + 2].tolist()
        return [Start() if values[at] == NIL else Start(self._observed.text(at), at) for at in places]

    def objection(self, read: int) -> bool:
        """Return whether there is evidence that the value of read number ``read`` is not the initial value.

        An operation had tried to write it to any key before it was first read; or it is the value of one later write,
        and not the usual 0; or an error says that a key was absent before its first write.
        """
        reads, writes = self._observed.reads, self._observed.writes
        begun = writes.begun[writes.value == reads.value[read]]
        if (begun < reads.ended[reads.value == reads.value[read]].min()).any():
            return True
        if len(begun) == 1 and self._observed.text(read) != "0":
            return True
        key, invoked = self._observed.unsuccessful()
        ends = self._history.pair[np.unique(invoked[invoked < self._written[key]])]
        return _says_absent(self._history.op(at).error for at in ends[ends >= 0].tolist())


def _says_absent(errors: Iterable[Any]) -> bool:
    parts = (part for error in errors for part in (error if isinstance(error, list) else [error]))
    return any(says_absent(text) or text == _MAELSTROM for text in set(map(str, parts)))
