"""The operations of sets, counters, queues and timestamp oracles: as integers for checkers, and in words for people."""

from collections.abc import Sequence
from typing import Any, ClassVar, Final

import numpy as np

from quorumquake.checkers.arrays import Calls
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.history.columns import FAIL_CODE
from quorumquake.harness.history.interning import NIL, Interner, whole

_INT64: Final = 2**63

ORDERED: Final = ("timestamp", "ts")  # operations that must return increasing timestamps
UNIQUE: Final = ("generate",)  # operations whose results must only be unique


class _ElementEncoder:
    """Encode operations that add one element, and operations that return elements, each as a row of the completion."""

    name: ClassVar[str]
    version = 1
    cumulative = True  # names are numbered as they appear
    fields: tuple[str, ...] = ("element",)
    row_fields: tuple[str, ...] = ("element",)

    adds: ClassVar[str]
    returns_all: ClassVar[str]  # a list of elements
    returns_one: ClassVar[str | None] = None
    nil_is_empty: ClassVar[bool] = False

    def __init__(self) -> None:
        self._code = Interner().code

    def encode(self, op: Op) -> tuple[Sequence[int], Sequence[int]]:
        """Return the element that an invocation adds, and the elements that an ok completion returns.

        Raises:
            ValueError: the operation is malformed.
        """
        if not op.is_regular:
            return (NIL,), ()
        if op.f == self.adds:
            return (self._element(op.value) if op.type == INVOKE else NIL,), ()
        if op.f not in (self.returns_all, self.returns_one):
            known = ", ".join(filter(None, (self.adds, self.returns_one, self.returns_all)))
            raise ValueError(f"a {self.name} has no operation {op.f!r}, only {known}")
        if op.type != OK:
            return (NIL,), ()
        if op.f == self.returns_one:
            return (NIL,), [] if op.value is None else [self._element(op.value)]
        elements = [] if op.value is None and self.nil_is_empty else op.value
        if not isinstance(elements, list):
            raise ValueError(f"{op.value!r:.80} is not a list of elements")  # noqa: TRY004 (see Raises)
        return (NIL,), [self._element(element) for element in elements]

    def _element(self, value: Any) -> int:
        if value is None:
            raise ValueError("it has no value")
        return self._code(value)


class SetEncoder(_ElementEncoder):
    """The ``RowEncoder`` of sets: ``add`` of an element, and ``read`` of all. Nil is the empty set."""

    name = "set"
    adds = "add"
    returns_all = "read"
    nil_is_empty = True


class QueueEncoder(_ElementEncoder):
    """The ``RowEncoder`` of queues: ``enqueue``, ``dequeue``, and ``drain``, which dequeues all elements.

    A dequeue that returns nil found the queue empty.
    """

    name = "queue"
    adds = "enqueue"
    returns_all = "drain"
    returns_one = "dequeue"


class CounterEncoder:
    """The ``RowEncoder`` of counters: ``add`` of an amount, and ``read``. Nil is 0."""

    name = "counter"
    version = 1
    fields: tuple[str, ...] = ("amount",)
    row_fields: tuple[str, ...] = ()

    def encode(self, op: Op) -> tuple[Sequence[int], Sequence[int]]:
        """Return ``((amount,), ())`` with the amount that an invocation adds or an ok read returns, else 0.

        Raises:
            ValueError: the operation is malformed.
        """
        if not op.is_regular:
            return (0,), ()
        if op.f not in {"add", "read"}:
            raise ValueError(f"a counter has no operation {op.f!r}, only add, read")
        counts = op.type == INVOKE if op.f == "add" else op.type == OK and op.value is not None
        return (_integer(op.value) if counts else 0,), ()


class TimestampEncoder:
    """The ``RowEncoder`` of timestamps: ``timestamp`` or ``ts``, and ``generate`` of ids that need only be unique.

    A timestamp is an integer, or a list of a physical and a logical part. An id may be any value.
    """

    name = "timestamps"
    version = 1
    cumulative = True  # names are numbered as they appear
    fields: tuple[str, ...] = ("physical", "logical")
    row_fields: tuple[str, ...] = ()

    def __init__(self) -> None:
        self._key = Interner().key
        self._in_parts: bool | None = None

    def encode(self, op: Op) -> tuple[Sequence[int], Sequence[int]]:
        """Return ``((high, low), ())``: the timestamp of an ok completion as two integers, else zeros.

        Raises:
            ValueError: the operation is malformed, or some timestamps have two parts and some have one.
        """
        if not op.is_regular:
            return (0, 0), ()
        if op.f not in ORDERED + UNIQUE:
            raise ValueError(f"a timestamp oracle has no operation {op.f!r}, only {', '.join(ORDERED + UNIQUE)}")
        if op.type != OK:
            return (0, 0), ()
        if op.value is None:
            raise ValueError("it has no value")
        if op.f in UNIQUE:
            return (self._key(op.value), 0), ()
        in_parts = isinstance(op.value, list) and len(op.value) == 2
        if self._in_parts not in (None, in_parts):
            raise ValueError("some timestamps have two parts and some have one, so they cannot be compared")
        self._in_parts = in_parts
        if in_parts:
            return (_integer(op.value[0]), _integer(op.value[1])), ()
        beyond = max(op.value - NIL, 0) if type(op.value) is int else 0  # of 64 bits without a sign
        return (_integer(NIL if beyond else op.value), _integer(beyond)), ()


def _integer(value: Any) -> int:
    if type(value) is not int and type(value := whole(value)) is not int:
        raise ValueError(f"{value!r:.80} is not an integer")
    if not -_INT64 <= value < _INT64:
        raise ValueError("a number is beyond 64 bits")
    return value


def number_elements(history: HistoryLike, adds: Calls, rows: Longs) -> tuple[int, Longs, Longs]:
    """Number the distinct elements from 0; return their count, the number of each added one, and of each read one.

    ``rows`` has the indices of the read elements in ``history.rows``.
    """
    codes = np.concatenate((history.fields["element"][adds.invoked], history.rows["element"][rows]))
    names, numbers = np.unique(codes, return_inverse=True)
    return len(names), numbers[: len(adds.invoked)], numbers[len(adds.invoked) :]


def describe(history: HistoryLike, invoked: int) -> str:
    """Return ``the add of 5 by process 3 (index 40)`` for the operation invoked at this position."""
    op = history.op(invoked)
    what = f" of {shorten(op.value)}" if op.value is not None else ""
    return f"the {op.f}{what} by process {op.process} (index {history.number(invoked)})"


def describe_absence(history: HistoryLike, adds: Calls, verb: str) -> tuple[list[int], str]:
    """Explain why an element cannot have been there: all ``adds`` that tried to ``verb`` it failed or began too late.

    Returns:
        The position of the first of them, if any, and the end of a sentence.
    """
    if not len(adds.invoked):
        return [], f"which no operation had tried to {verb}."
    first = int(adds.invoked[0])
    reason = "failed" if (adds.outcome == FAIL_CODE).all() else "began later"
    return [first], f"which only {describe(history, first)} tried to {verb}, and that {reason}."


def shorten(value: Any) -> str:
    """Return the value as text, cut after 60 characters."""
    text = str(value)
    return text if len(text) <= 60 else f"{text[:57]}..."
