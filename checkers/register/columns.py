"""Operations on registers and key-value stores, as arrays of integers.

A register has ``read``, ``write`` and ``cas`` (compare-and-set). A history may contain many registers; each value is
then a list of a key and the value itself. A key-value store has ``get``, ``put`` and ``append`` of strings, always with
a key. The encoders take the arguments of a write or cas from its invocation, and the result of a read from its
completion. They ignore all other values.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import calls_of, distinct, last_of_each, places_in
from quorumquake.harness.core.arrays import Codes, Longs, Mask
from quorumquake.harness.core.grouping import group_pairs
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.history.columns import FAIL_CODE, INFO_CODE, OK_CODE
from quorumquake.harness.history.interning import NIL, Interner

READ, WRITE, CAS = range(3)  # kinds of operations
REGISTER_F: Final = frozendict({"read": READ, "write": WRITE, "cas": CAS})
# An append depends on the value before it, like a cas.
KV_F: Final = frozendict({"get": READ, "put": WRITE, "append": CAS})

_NOTHING: Final = (NIL, NIL, NIL)
_IGNORED: Final = [None, None]  # replaces a value that the encoder ignores
_SMALL: Final = 1 << 62  # smaller integers are their own codes
_LOW: Final = -_SMALL


class RegisterEncoder:
    """The ``RowEncoder`` of registers. Create a new one for each history.

    Its fields are the key (``NIL`` if the history has only one register), the value that was written or read, and the
    value that a cas expects.
    """

    name = "register"
    version = 1
    cumulative = True  # names are numbered as they appear
    fields: tuple[str, ...] = ("key", "value", "old")
    row_fields: tuple[str, ...] = ()

    def __init__(self, codes: Mapping[str, int] = REGISTER_F) -> None:
        """``codes`` has the kind of operation for each ``f``."""
        self._codes = codes
        self._reads = {f for f, access in codes.items() if access == READ}
        self._names = Interner()
        self._keyed: bool | None = None

    def encode(self, op: Op) -> tuple[Sequence[int], Sequence[int]]:
        """Return the integer codes of (key, value, value that a cas expects), and an empty tuple: it has no rows.

        Raises:
            ValueError: this is not an operation on a register, or only some operations have a key.
        """
        if not op.is_regular:
            return _NOTHING, ()
        if op.f not in self._codes:
            raise ValueError(f"an operation on a register is read, write or cas, not {op.f!r}")
        if op.type == INVOKE or (op.type == OK and op.f in self._reads):
            return self._encode(op.f, op.value), ()
        return _NOTHING, ()

    def encode_many(self, ops: Sequence[Op]) -> tuple[list[list[int]], list[int], list[list[int]]]:
        """Encode many operations at once; return the columns of keys, values and expected values.

        The other two results are the row count of each operation, always 0, and the row columns, always empty.
        """
        reads = self._reads
        pairs = [op.value if op.type == INVOKE or (op.type == OK and op.f in reads) else _IGNORED for op in ops]
        cas = [at for at, op in enumerate(ops) if op.f == "cas" and pairs[at] is not _IGNORED]
        simple = (
            self._keyed is not False
            and {op.f for op in ops} <= self._codes.keys()  # which excludes the nemesis
            and set(map(type, pairs)) == {list}
            and set(map(len, pairs)) == {2}
            and all(map(_is_pair, [pairs[at][1] for at in cas]))
        )
        if not simple:
            return list(map(list, zip(*[self.encode(op)[0] for op in ops], strict=True))), [0] * len(ops), []
        if any(pair is not _IGNORED for pair in pairs):
            self._keyed = True
        number = self._names.key
        code = self._names.code
        keys = [pair[0] for pair in pairs]
        values: list[Any] = [pair[1] for pair in pairs]
        olds: dict[int, Any] = {}
        for at in cas:
            olds[at], values[at] = values[at]
        if set().union(*(map(type, column) for column in (keys, values, olds.values()))) <= {int, type(None)}:
            numbers = [[NIL if one is None else one if _LOW < one < _SMALL else code(one) for one in column]
                       for column in (keys, values)] + [[NIL] * len(ops)]  # fmt: skip
            for at, old in olds.items():
                numbers[2][at] = code(old)
        else:  # names get their numbers in the order of ``encode``
            rows = [(number(keys[at]), code(value), code(olds.get(at))) for at, value in enumerate(values)]
            numbers = [list(column) for column in zip(*rows, strict=True)]
        return numbers, [0] * len(ops), []

    def _encode(self, f: str, value: Any) -> tuple[int, int, int]:
        code = self._names.code
        key = NIL
        if self._has_key(f, value):
            key = self._names.key(value[0])
            value = value[1]
        if f != "cas":
            return key, code(value), NIL
        if not _is_pair(value):
            raise ValueError("the value of a cas must be a list of the expected and the new value")
        return key, code(value[1]), code(value[0])

    def _has_key(self, f: str, value: Any) -> bool:
        keyed = _is_pair(value) and (f != "cas" or isinstance(value[1], list))
        if isinstance(value, list) and not keyed and f != "cas":
            raise ValueError("a list must have two elements: the key and the value")
        if self._keyed is None:
            self._keyed = keyed
        if keyed != self._keyed:
            raise ValueError("some operations have a key, and some have none")
        return keyed


class KvEncoder:
    """The ``RowEncoder`` of a key-value store of strings, with the fields of a register; ``old`` is ``NIL``."""

    name = "kv"
    version = 1
    cumulative = True  # names are numbered as they appear
    fields: tuple[str, ...] = ("key", "value", "old")
    row_fields: tuple[str, ...] = ()

    def __init__(self) -> None:
        self._names = Interner()

    def encode(self, op: Op) -> tuple[Sequence[int], Sequence[int]]:
        """Return the integer codes of (key, value, ``NIL``), and an empty tuple: it has no rows.

        Raises:
            ValueError: this is not an operation on a key-value store.
        """
        if not op.is_regular:
            return _NOTHING, ()
        if op.f not in KV_F:
            raise ValueError(f"an operation on a key-value store is get, put or append, not {op.f!r}")
        invoked = op.type == INVOKE
        returned = op.type == OK and op.f == "get"
        if not invoked and not returned:
            return _NOTHING, ()
        if not _is_pair(op.value):
            raise ValueError("the value must be a list of a key and a value")
        key, value = op.value
        if returned and value is None:
            value = ""  # the key is absent
        if not isinstance(value, str) and not (invoked and op.f == "get"):
            raise ValueError("the values of a key-value store must be strings")
        return (self._names.key(key), self._names.code(value), NIL), ()


def _is_pair(value: Any) -> bool:
    return isinstance(value, list) and len(value) == 2


NO_WRITER: Final = -1  # no operation wrote this value
_DENSE: Final = 1 << 31  # codes within a smaller range are renumbered without sorting


class Operations(NamedTuple):
    """Operations in the order of their invocations, one array for each property.

    Attributes:
        access: READ, WRITE or CAS.
        key: the number of the key, from 0.
        slot: a number for the key and the value that was read or written.
        old_slot: the same for the value that a cas expects; for other operations that of nil.
        invoked: the position of the invocation in the history.
        completed: the position of the completion; the length of the history if the outcome is unknown.
        initial: the slot of the initial value of each key.
    """

    access: Codes
    key: Longs
    slot: Longs
    old_slot: Longs
    invoked: Longs
    completed: Longs
    process: Longs
    initial: Longs

    def where(self, mask: Any) -> Operations:
        """Select operations."""
        return Operations._make([*(column[mask] for column in self[:-1]), self.initial])

    @property
    def observed(self) -> Longs:
        """The number of the (key, value) pair that each read or cas saw; -1 for writes."""
        return np.where(self.access == READ, self.slot, np.where(self.access == CAS, self.old_slot, -1))


def operations_of(
    history: HistoryLike, codes: Mapping[str, int] = REGISTER_F, initial: int = NIL
) -> tuple[Operations, Operations]:
    """Return the operations that may have happened, and the failed writes and cas.

    A read counts only if it is ``ok``.

    Args:
        history: a history with the columns of ``RegisterEncoder`` or ``KvEncoder``.
        codes: the kind of operation for each ``f``; all others are left out.
        initial: the code of the initial value of all registers.

    Raises:
        UsageError: a read returned another key than requested.
    """
    invoked, pair, outcome = calls_of(history, *codes)
    access = np.array([codes.get(name, WRITE) for name in history.f_names] or [0], np.int8)[history.f[invoked]]
    counts = (outcome == OK_CODE) | ((outcome == INFO_CODE) & (access != READ))
    failed = (outcome == FAIL_CODE) & (access != READ)
    wanted = counts | failed
    invoked, pair, access = invoked[wanted], pair[wanted], access[wanted]
    outcome, failed = outcome[wanted], failed[wanted]
    fields = history.fields
    strayed = pair[(access == READ) & (fields["key"][pair] != fields["key"][invoked])]
    if len(strayed):
        raise history.malformed(int(strayed[0]), "a read returned another key than requested")
    key = _dense(fields["key"][invoked])
    value = fields["value"][np.where(access == READ, pair, invoked)]
    keys = int(key.max(initial=-1)) + 1
    numbers = _dense(np.concatenate((value, fields["old"][invoked], np.array([initial], np.int64))))
    stride = int(numbers.max()) + 1
    n = len(key)
    ops = Operations(
        access,
        key,
        key * stride + numbers[:n],
        key * stride + numbers[n:-1],
        invoked,
        np.where(outcome == OK_CODE, pair, history.n),
        history.process[invoked],
        np.arange(keys, dtype=np.int64) * stride + numbers[-1],
    )
    return ops.where(~failed), ops.where(failed)


def _dense(codes: Longs) -> Longs:
    """Renumber codes with small numbers. Only codes that lie far apart are numbered without gaps."""
    real = codes != NIL
    low = int(codes[real].min()) if real.any() else 0
    if real.any() and int(codes[real].max()) - low >= _DENSE:
        return np.unique(codes, return_inverse=True)[1].astype(np.int64)
    dense = codes - low + (0 if real.all() else 1)
    dense[~real] = 0
    if len(dense) and int(dense.max()) > 4 * len(dense):
        return np.unique(dense, return_inverse=True)[1].astype(np.int64)
    return dense


def seen(ops: Operations, n: int) -> Mask:
    """Return which operations happened: those that completed, and those whose value was seen by one that happened.

    No operation saw the other ones. An order that explains the history still does so without them.

    ``n`` is the length of the history.
    """
    happened = ops.completed < n
    open_ones = np.flatnonzero(~happened)
    if not len(open_ones):
        return happened
    observed = ops.observed
    by_slot = group_pairs(zip(ops.slot[open_ones].tolist(), open_ones.tolist(), strict=True))
    slots = distinct(ops.slot[open_ones])
    at = places_in(slots, observed)
    asked = np.isin(ops.slot[open_ones], slots[at[happened & (at >= 0)]])
    waiting = open_ones[asked].tolist()
    happened[waiting] = True
    while waiting:
        for at in by_slot.get(int(observed[waiting.pop()]), ()):
            if not happened[at]:
                happened[at] = True
                waiting.append(at)
    return happened


class Sources(NamedTuple):
    """The writers of observed values.

    Attributes:
        writer: for each operation the number of the operation that wrote the value that it observed. ``n + key`` stands
            for the initial value of the key, ``NO_WRITER`` for no writer or no observation.
        ambiguous: for each key whether an observed value has several writers.
    """

    writer: Longs
    ambiguous: Mask


def sources(ops: Operations) -> Sources:
    """Find the writer of each observed value, in O(n log n)."""
    n = len(ops.access)
    keys = len(ops.initial)
    writers = np.concatenate((np.flatnonzero(ops.access != READ), n + np.arange(keys)))
    slots = np.concatenate((ops.slot[ops.access != READ], ops.initial))
    order = np.argsort(slots)
    writers, slots = writers[order], slots[order]
    writer = np.full(n, NO_WRITER, np.int64)
    ambiguous = np.zeros(keys, bool)
    observers = np.flatnonzero(ops.access != WRITE)
    at = places_in(slots, ops.observed[observers])
    observers, at = observers[at >= 0], at[at >= 0]
    writer[observers] = writers[at]
    ambiguous[ops.key[observers[~last_of_each(slots)[at]]]] = True
    return Sources(writer, ambiguous)
