"""Histories of many independent sets, counters, queues or locks: each value is a list of a key and the value itself.

So does Jepsen record them (``jepsen.independent``). Each key is judged on its own, as if its operations were the whole
history.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

import numpy as np
from msgspec import UNSET
from msgspec.structs import replace

from quorumquake.checkers.arrays import grouped, ranges, running_total
from quorumquake.checkers.collections.operations import shorten
from quorumquake.checkers.evidence import COMPARED_OF_EACH, SHOWN_OF_EACH
from quorumquake.checkers.mentions import naming
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.interfaces import CheckContext, Checker, HistoryLike, RowEncoder
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.core.verdict import Verdict, worst
from quorumquake.harness.history.interning import NIL, Interner

KEY: Final = "key"  # the column that the encoder adds


class KeyEncoder:
    """Adds the column of keys to another ``RowEncoder``, and hides the keys from it.

    Elements of collections cannot be lists. So a list of two is a key with its value; but where an operation returns a
    list of elements, the second one must be a list, too.

    Args:
        inner: the encoder of the values.
        lists: the operations that return a list of elements.
        singles: the operations that return one value.
    """

    cumulative = True  # names are numbered as they appear

    def __init__(self, inner: RowEncoder, lists: Sequence[str] = (), singles: Sequence[str] = ()) -> None:
        self.name = inner.name
        self.version = inner.version + 1
        self.fields = (KEY, *inner.fields)
        self.row_fields = inner.row_fields
        self._inner = inner
        self._lists = lists
        self._returning = (*lists, *singles)
        self._code = Interner().key
        self._keyed: bool | None = None

    def encode(self, op: Op) -> tuple[Sequence[int], Sequence[int]]:
        """Encode the operation with the inner encoder, and put the key's code (or ``NIL``) before its fields.

        Raises:
            ValueError: the operation is malformed, or only some operations have a key.
        """
        key = NIL
        if op.is_regular and self._has_key(op):
            key = self._code(op.value[0])
            op = op.replace(value=op.value[1])
        fields, rows = self._inner.encode(op)
        return (key, *fields), rows

    def _has_key(self, op: Op) -> bool:
        returns = op.f in self._returning
        if op.type != INVOKE and not (returns and op.type == OK):
            return False  # the value says nothing new
        keyed = isinstance(op.value, list) and len(op.value) == 2
        if keyed and op.f in self._lists:
            keyed = op.value[1] is None or isinstance(op.value[1], list)
        if not returns or op.value is not None:
            if self._keyed not in (None, keyed):
                raise ValueError("some operations have a key, and some have none")
            self._keyed = keyed
        return keyed


class ByKey:
    """Judges each key of a history by itself, with an ``inner`` checker that reads only what ``HistoryLike`` has."""

    def __init__(self, inner: Checker) -> None:
        self.name = inner.name
        self._inner = inner

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Run the inner checker on each key, and merge the verdicts. The history needs ``KeyEncoder``'s columns."""
        if (history.fields[KEY] == NIL).all():
            return self._inner.check(history, context)
        verdicts = [part.named(self._inner.check(part, context)) for part in _parts(history)]
        merged = Verdict(self.name, worst(verdict.valid for verdict in verdicts))
        merged.counts = dict(sum((Counter(verdict.counts) for verdict in verdicts), Counter()))
        for name in merged.counts:
            most = COMPARED_OF_EACH if name in context.known else SHOWN_OF_EACH
            merged.anomalies += [one for verdict in verdicts for one in verdict.anomalies if one.name == name][:most]
        models = dict.fromkeys(model for verdict in verdicts for model in verdict.models)
        merged.models = {model: worst(verdict.models.get(model, "unknown") for verdict in verdicts) for model in models}
        merged.details = {"keys": len(verdicts)}
        notes = [verdict.note for verdict in verdicts if verdict.note]
        merged.note = (
            notes[0] + (f" (and {len(notes) - 1} more keys have a note)" if notes[1:] else "") if notes else ""
        )
        merged.rest = worst(verdict.rest for verdict in verdicts)
        merged.assumed = list(dict.fromkeys(phrase for verdict in verdicts for phrase in verdict.assumed))
        return merged


def whole_history(history: HistoryLike) -> HistoryLike:
    """Return the history that a checker's history is a part of, with the operations of the nemesis."""
    return history.whole if isinstance(history, _OneKey) else history


def _parts(history: HistoryLike) -> Iterator[_OneKey]:
    """Yield the operations on each key, in the order of the keys' codes."""
    keys = history.fields[KEY].copy()
    done = np.flatnonzero((history.pair >= 0) & (history.process >= 0))
    # Only some entries have the key: invocations, and completions that return something.
    keys[done] = np.where(keys[done] == NIL, keys[history.pair[done]], keys[done])
    strayed = np.flatnonzero(keys[done] != keys[history.pair[done]])
    if len(strayed):
        raise history.malformed(int(done[strayed].max()), "the operation returned another key than requested")
    own = np.flatnonzero((keys != NIL) & (history.process >= 0))
    for places in grouped(own, keys):
        yield _OneKey(history, places)


class _OneKey:
    """The operations on one key, as a ``HistoryLike`` whose values have no key."""

    def __init__(self, history: HistoryLike, places: Longs) -> None:
        self.whole = history
        self._places = places
        self.n = len(places)
        self.time, self.process = history.time[places], history.process[places]
        self.type = history.type[places]
        self.f = history.f[places]
        self.f_names = history.f_names
        pair = history.pair[places]
        self.pair = np.where(pair >= 0, np.searchsorted(places, pair), pair)
        self.fields = {name: column[places] for name, column in history.fields.items()}
        count = history.row_start[places + 1] - history.row_start[places]
        self.row_start = running_total(count)
        rows = ranges(history.row_start[places], count)
        self.rows = {name: column[rows] for name, column in history.rows.items()}

    def op(self, index: int) -> Op:
        """Return an entry without its key."""
        op = self.whole.op(int(self._places[index]))
        return op.replace(value=op.value[1]) if isinstance(op.value, list) and len(op.value) == 2 else op

    def number(self, position: int, /) -> int:
        """Return the index of an entry in the file."""
        return self.whole.number(int(self._places[position]))

    def malformed(self, index: int, reason: str) -> Exception:
        """Return the error for a history that is malformed because of this entry."""
        return self.whole.malformed(int(self._places[index]), reason)

    def named(self, verdict: Verdict) -> Verdict:
        """Translate this key's verdict to the whole history: map the positions, and name the key in all texts."""
        own = self.whole.op(int(self._places[0])).value[0]
        key = f"key {shorten(own)}"
        anomalies = [
            replace(
                anomaly,
                ops=self._places[anomaly.ops].tolist(),
                explanation=anomaly.explanation.replace(f"{anomaly.name}: ", f"{anomaly.name}: on {key}, ", 1),
                facts=(naming(own) | anomaly.about) or UNSET,
            )
            for anomaly in verdict.anomalies
        ]
        return replace(verdict, anomalies=anomalies, note=verdict.note and f"{key}: {verdict.note}")
