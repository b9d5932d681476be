"""Transactions as arrays of integers, with one row for each micro-operation.

A micro-operation is ``["r", key, value]``, and ``["append", key, value]`` for lists or ``["w", key, value]`` for
registers. Their names may also be ``read`` and ``write``.

Nearly every list that is read is a prefix of the longest list of its key. So the encoder stores only the new elements
of a list. The columns grow with the number of appends, not with the length of all lists.

The rows of a completion say what happened. The rows of an invocation hold only its writes; they count if there is no
completion. Both entries must have the same micro-operations.
"""

from array import array
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import calls_of, first_of_each, numbered, places_in, sorted_with_order
from quorumquake.harness.core.arrays import Codes, Integers, Ints, Mask
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.history.columns import FAIL_CODE, INFO_CODE, OK_CODE
from quorumquake.harness.history.interning import NIL, Interner

# The kinds of rows, and the meaning of their value.
WRITE: Final = 0  # the value that is written or appended
READ: Final = 1  # the value that was read; for a list its length, and ELEMENT rows follow with its new elements
UNREAD: Final = 2  # no value: the result of the read is unknown
ELEMENT: Final = 3  # an element of the list in the rows before
DIVERGING: Final = 4  # the length of a list that contradicts the longest one; the elements that differ follow
RECORDED: Final = 5  # the length of a list that was read by an operation that is not ok; all its elements follow
HIDDEN: Final = 6  # an element whose writer is open, see ``checkers.txn.repeated_values``

_SMALL: Final = 1 << 62  # smaller integers are their own codes
_LOW: Final = -_SMALL
_SHORT: Final = frozendict({"read": "r", "write": "w"})  # other names of micro-operations

_MISMATCH: Final = "the micro-operations of the completion are not those of its invocation"

Rows = list[int]


def micro_op_name(value: Any) -> str | None:
    """Return the short name of a micro-operation: ``r``, ``w``, ``append``; None if the value is none."""
    if not isinstance(value, (list, tuple)) or len(value) != 3 or not isinstance(value[0], str):
        return None
    return _SHORT.get(value[0], value[0])


class _TxnEncoder:
    """The common part of both encoders."""

    version = 1
    cumulative = True
    fields: tuple[str, ...] = ()
    row_fields: tuple[str, ...] = ("what", "key", "value")
    name: str
    _write: str
    _initial = 0  # the value of a row that read the initial state
    _of_lists = False

    def __init__(self) -> None:
        self.names = Interner()
        self._asked: dict[int | str, Any] = {}

    def encode(self, op: Op) -> tuple[Sequence[int], Sequence[int]]:
        """Return an empty tuple, and a flat list of (kind, key, value) codes for micro-operations and list elements.

        Raises:
            ValueError: the value is not a list of micro-operations, or differs from that of the invocation.
        """
        rows: Rows = []
        try:
            self._add(op, rows)
        except (TypeError, ValueError, IndexError) as error:
            self._refuse(op.value)
            raise ValueError(str(error)) from None
        return (), rows

    def encode_many(self, ops: Sequence[Op]) -> tuple[Sequence[Any], Any, Sequence[Any]]:
        """Encode many transactions at once, as rows of (kind, key, value) for micro-operations and list elements.

        Return an empty tuple, the number of rows of each transaction, and the three columns of all rows.

        Raises:
            ValueError, TypeError: an operation is malformed. Then none of them was encoded.
        """
        asked = self._asked.copy()
        rows: Rows = []
        ends = array("q", [0])
        try:
            for op in ops:
                self._add(op, rows)
                ends.append(len(rows))
        except BaseException:
            self._asked = asked
            raise
        table = np.frombuffer(array("q", rows), np.int64).reshape(-1, 3)
        return (), np.diff(ends) // 3, list(table.T)

    def _add(self, op: Op, rows: Rows) -> None:
        if not op.is_regular:
            return
        value = op.value
        if op.type == INVOKE:
            self._asked[op.process] = value
            self._add_writes(rows, value)
            return
        asked = self._asked.pop(op.process, value)  # missing if another encoder has read the invocation
        if value is None and op.type != OK:
            value = asked
        if not isinstance(value, list) or len(asked) != len(value):
            raise ValueError(_MISMATCH)
        self._add_rows(rows, value, asked, recorded=op.type != OK)

    def _add_writes(self, rows: Rows, value: list[Any]) -> None:
        write = self._write
        code = self.names.code
        for f, key, given in value:
            if f == "r":
                continue
            if f != write:
                f = _SHORT.get(f, f)  # noqa: PLW2901 (faster)
            if f == write and given is not None:
                number = key if type(key) is int and _LOW < key < _SMALL else self.names.key(key)
                rows += (WRITE, number, given if type(given) is int and _LOW < given < _SMALL else code(given))
            elif f != "r":
                raise ValueError("unknown")

    def _add_rows(self, rows: Rows, value: list[Any], asked: list[Any], *, recorded: bool) -> None:
        code = self.names.code
        write = self._write
        of_lists = self._of_lists
        for (f, key, given), (asked_f, asked_key, asked_value) in zip(value, asked):  # noqa: B905 (faster)
            if f != "r" and f != write:  # noqa: PLR1714 (faster)
                f, asked_f = _SHORT.get(f, f), _SHORT.get(asked_f, asked_f)  # noqa: PLW2901 (faster)
            if f != asked_f or key != asked_key or (f != "r" and given != asked_value):
                raise ValueError(_MISMATCH)
            number = key if type(key) is int and _LOW < key < _SMALL else self.names.key(key)
            if f == "r":
                if given is None:
                    rows += (UNREAD, number, 0) if recorded else (READ, number, self._initial)
                elif of_lists:
                    self._add_list(rows, number, given, recorded)
                else:
                    is_small = type(given) is int and _LOW < given < _SMALL
                    rows += (READ, number, given if is_small else code(given))
            elif f == write and given is not None:
                rows += (WRITE, number, given if type(given) is int and _LOW < given < _SMALL else code(given))
            else:
                raise ValueError("unknown")

    def _add_list(self, rows: Rows, key: int, given: Any, recorded: bool) -> None:
        raise NotImplementedError

    def _refuse(self, value: Any) -> None:
        """Raise an error that explains what is wrong with a malformed value."""
        if not isinstance(value, list):
            raise ValueError(f"a transaction must be a list of micro-operations, not {value!r:.80}")  # noqa: TRY004
        for micro_op in value:
            if micro_op_name(micro_op) not in ("r", self._write):
                forms = f'["r", key, value] or ["{self._write}", key, value]'
                raise ValueError(f"a micro-operation must be {forms}, not {micro_op!r:.80}")
            if micro_op_name(micro_op) != "r" and micro_op[2] is None:
                raise ValueError(f"{list(micro_op)!r:.80} writes nil, which is reserved for the initial state")


class RwRegisterEncoder(_TxnEncoder):
    """The ``RowEncoder`` of rw-register. ``NIL`` is the initial state."""

    name = "rw-register"
    _write = "w"
    _initial = NIL


class ListAppendEncoder(_TxnEncoder):
    """The ``RowEncoder`` of list-append. Both nil and the empty list are the initial state."""

    name = "list-append"
    _write = "append"
    _of_lists = True

    def __init__(self) -> None:
        super().__init__()
        self._longest: dict[int, list[Any]] = {}

    def _add_list(self, rows: Rows, key: int, given: Any, recorded: bool) -> None:
        if type(given) is not list:
            raise ValueError(f"a read must return a list, not {given!r:.80}")
        if recorded:
            rows += (RECORDED, key, len(given))
            _add_elements(rows, key, given, self.names.code)
            return
        longest = self._longest.get(key)
        if longest is None:
            longest = self._longest[key] = []
        length = len(given)
        known = len(longest)
        if length <= known and given == (longest if length == known else longest[:length]):
            rows += (READ, key, length)
        elif length > known and given[:known] == longest:
            rows += (READ, key, length)
            _add_elements(rows, key, given[known:], self.names.code)
            self._longest[key] = given
        else:
            rows += (DIVERGING, key, length)
            _add_elements(rows, key, given[_common(given, longest) :], self.names.code)


def _add_elements(rows: Rows, key: int, elements: list[Any], code: Callable[[Any], int]) -> None:
    for element in elements:
        rows += (ELEMENT, key, element if type(element) is int and _LOW < element < _SMALL else code(element))


def _common(one: list[Any], other: list[Any]) -> int:
    """The length of the common prefix, by binary search."""
    low, high = 0, min(len(one), len(other))
    while low < high:
        middle = (low + high + 1) // 2
        if one[low:middle] == other[low:middle]:
            low = middle
        else:
            high = middle - 1
    return low


_SPARE: Final = 1 << 20  # gaps between values that a table of them may have
_FITS: Final = 1 << 62


class Transactions(NamedTuple):
    """The operations of the clients, in the order of their invocations.

    Attributes:
        invocation: the position of the invocation in the history.
        completion: the position of the completion, or -1 for none.
        status: ``OK_CODE``, ``FAIL_CODE`` or ``INFO_CODE``.
    """

    invocation: Ints
    completion: Ints
    status: Codes
    process: Integers


class MicroOps(NamedTuple):
    """The rows of all completions, and of invocations without completion.

    Attributes:
        txn: the transaction of each row.
        what: the kind of the row, such as ``WRITE``.
        key: the number of the key, from 0.
        value: the value, as in the columns of the history.
        keys: the code of each key by its number.
    """

    txn: Ints
    what: Codes
    key: Ints
    value: Integers
    keys: Integers


def transactions_of(history: HistoryLike) -> Transactions:
    """Number the operations of the clients."""
    invoked, completed, outcome = calls_of(history)
    return Transactions(invoked.astype(np.int32), completed.astype(np.int32), outcome, history.process[invoked])


def micro_ops_of(history: HistoryLike, txns: Transactions) -> MicroOps:
    """Return the micro-operations of all transactions as arrays, from each completion or else the invocation."""
    of_op = np.full(history.n, -1, np.int32)
    numbers = np.arange(len(txns.invocation), dtype=np.int32)
    is_open = txns.completion < 0
    of_op[txns.completion[~is_open]] = numbers[~is_open]
    of_op[txns.invocation[is_open]] = numbers[is_open]
    txn = np.repeat(of_op, np.diff(history.row_start))
    used = np.flatnonzero(txn >= 0)
    key, keys = numbered(history.rows["key"][used])
    what = history.rows["what"].astype(np.int8)[used]
    return MicroOps(txn[used], what, key, history.rows["value"][used], keys)


class Written(NamedTuple):
    """All writes, sorted by key and value.

    Attributes:
        txn: the transaction of each write.
        key: its key.
        value: its value.
        row: its row in ``MicroOps``.
        seen: for each row in ``MicroOps`` the write whose value it shows, or -1. Only requested rows have an entry.
        twice: writes that repeat a value of their key, unless they failed.
    """

    txn: Ints
    key: Ints
    value: Integers
    row: Ints
    seen: Ints
    twice: Ints

    @property
    def of_row(self) -> Ints:
        """For each micro-operation its index among the writes, or -1 if it is no write."""
        found = np.full(len(self.seen), -1, np.int32)
        found[self.row] = np.arange(len(self.row), dtype=np.int32)
        return found


def written(ops: MicroOps, status: Codes, showing: Mask) -> Written:
    """Index all writes, and find the write behind each read value that the mask ``showing`` selects.

    If a value was written to a key several times, a write of an ``ok`` transaction has priority over ``info``, and
    ``info`` over ``fail``.

    ``status`` is the outcome of each transaction.
    """
    row = np.flatnonzero(ops.what == WRITE)
    outcome = status.take(ops.txn[row])
    if (outcome != OK_CODE).any():
        row = np.concatenate([row[outcome == code] for code in (OK_CODE, INFO_CODE, FAIL_CODE)])
    asked = np.flatnonzero(showing)
    code, size = _codes(ops, np.concatenate((row, asked)))
    mine, theirs = code[: len(row)], code[len(row) :]
    by_code, again, found = _look_up(mine, theirs, size)
    row = row[by_code]
    twice = again[status[ops.txn[row[again]]] != FAIL_CODE]
    seen = np.full(len(ops.what), -1, np.int32)
    seen[asked] = found
    return Written(ops.txn[row], ops.key[row], ops.value[row], row.astype(np.int32), seen, twice.astype(np.int32))


def _look_up(mine: Integers, theirs: Integers, size: int) -> tuple[Integers, Integers, Integers]:
    """Sort ``mine``, and look up each of ``theirs`` in the sorted array. All numbers are from 0 and below ``size``.

    Returns:
        The stable order of ``mine``; the places in this order that repeat the number before them; and for each of
        ``theirs`` the first place with an equal number, or -1.
    """
    if size <= 4 * (len(mine) + len(theirs)) + _SPARE:  # a table of all numbers is faster than sorting
        place = np.full(size, -1, np.int32)
        place[mine] = np.arange(len(mine), dtype=np.int32)
        there = np.flatnonzero(place >= 0)
        if len(there) == len(mine):
            by_code = place[there].astype(np.int64)
            place[there] = np.arange(len(mine), dtype=np.int32)
            return by_code, there[:0], place[theirs]
    mine, by_code = sorted_with_order(mine)
    # Sorted look-ups stay in the processor's cache.
    theirs, order = sorted_with_order(theirs)
    found = np.empty(len(theirs), np.int64)
    found[order] = places_in(mine, theirs)
    return by_code, np.flatnonzero(~first_of_each(mine)), found


def _codes(ops: MicroOps, rows: Integers) -> tuple[Integers, int]:
    """Number the pairs of key and value from 0. Return the numbers, and one that is above all of them."""
    value = ops.value[rows]
    if not len(value):
        return value, 0
    low, high = int(value.min()), int(value.max())
    if (high - low + 1) * len(ops.keys) >= _FITS:
        value, found = numbered(value)
        low, high = 0, len(found)
    span = high - low + 1
    code = value.astype(np.int64, copy=False)
    code -= low
    code += np.multiply(ops.key[rows], span, dtype=np.int64)
    return code, span * len(ops.keys)
