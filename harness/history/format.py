"""The interface of file formats (blocks of operations and their positions in the file), and the harness's own format.

Each operation has a span of bytes. Spans follow each other without gaps: comments and blank lines before an operation
belong to its span. So the lengths of the spans are enough to find an operation again.

The harness's own format has one operation in each line, as a JSON object.
"""

from __future__ import annotations

import contextlib
import io
import re
from array import array
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, NamedTuple, Protocol

import msgspec
import numpy as np

from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.input_limits import DIGITS
from quorumquake.harness.core.op import INFO, NEMESIS, Op
from quorumquake.harness.history.columns import NEMESIS_CODE, TYPE_CODES, TYPES
from quorumquake.harness.history.nesting import TOO_DEEP, has_deep_line, is_too_deep
from quorumquake.harness.history.source import Source

UNREADABLE: Final = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)  # what decoding JSON can raise
FIELDS: Final = frozenset((*Op.__struct_fields__, "key"))  # of an entry in any format; others go to ``ext``
TOO_MANY_DIGITS: Final = f"a number has more than {DIGITS}"

_TYPE_OF = TYPE_CODES.__getitem__


class Block(NamedTuple):
    """Consecutive operations.

    Attributes:
        ops: the operations.
        time: their times in nanoseconds (int64); -1 where the file has none.
        process: their processes; ``NEMESIS_CODE`` for the nemesis (int64).
        type: the codes of their types (int64).
        start: the position of the first span in the file.
        lengths: the lengths of the spans in bytes (int64).
    """

    ops: Sequence[Op]
    time: Integers
    process: Integers
    type: Integers
    start: int
    lengths: Integers


class Format(Protocol):
    """A file format.

    Attributes:
        title: what users call it: ``Jepsen's EDN``.
        foreign: whether other tools write it. Then times may decrease, and entries of the nemesis need no pairs.
    """

    title: str
    foreign: bool

    def blocks(self, source: Source, start: int = 0, first: int = 0, time: int = 0) -> Iterator[Block]:
        """Read the operations from the byte ``start`` on.

        Args:
            source: the file.
            start: the position of the first span to read.
            first: the index of this operation.
            time: the time of the operation before it.

        Raises:
            Malformed: the file is not a history. All operations before the problem were yielded.
        """
        ...

    def op(self, text: bytes, index: int) -> Op:
        """Parse the span of an operation that ``blocks`` has read before."""
        ...

    def lead(self, text: bytes) -> int:
        """Return the number of bytes in a span before the operation itself."""
        ...


class Malformed(Exception):
    """The file is not a history because of the text at the byte ``at``."""

    def __init__(self, at: int, reason: str) -> None:
        super().__init__(reason)
        self.at = at


def validated(source: Source, blocks: Iterator[Block]) -> Iterator[Block]:
    """Yield the blocks, and turn ``Malformed`` into an error for the user.

    Raises:
        UsageError: the file is not a history.
    """
    try:
        yield from blocks
    except Malformed as error:
        raise history_error(source, error.at, str(error)) from None


class IncompleteLine(Exception):
    """The file ends in the middle of a line."""


def parse_lines(source: Source, text: bytes, start: int, parse: Callable[[bytes], Op | None]) -> Iterator[Block]:
    """Parse the lines at the byte ``start`` one by one, up to the first problem. An incomplete line becomes a warning.

    ``parse`` returns None for a line without an operation. Such lines belong to the span of the next operation.

    Raises:
        Malformed: ``parse`` raised a ValueError. The block before the problem was yielded.
    """
    ops: list[Op] = []
    ends: list[int] = []
    end = 0
    problem: Exception | None = None
    for line in io.BytesIO(text):
        try:
            op = parse(line)
        except (ValueError, IncompleteLine) as error:
            problem = error
            break
        end += len(line)
        if op is not None:
            ops.append(op)
            ends.append(end)
    if ops:
        yield make_block(ops, start, np.diff(ints(ends), prepend=0))
    if isinstance(problem, IncompleteLine):
        source.warn_of_incomplete_line()
    elif problem is not None:
        raise Malformed(start + end, str(problem))


def make_block(ops: Sequence[Op], start: int, lengths: Integers) -> Block:
    """Create a block.

    Raises:
        OverflowError: a time or a process exceeds 64 bits.
        TypeError: a process is a string other than ``"nemesis"``.
    """
    process = [op.process for op in ops]
    if NEMESIS in process:
        process = [NEMESIS_CODE if one == NEMESIS else one for one in process]
    return Block(
        ops,
        ints([op.time for op in ops]),
        ints(process),
        ints([_TYPE_OF(op.type) for op in ops]),
        start,
        lengths,
    )


def is_in_order(block: Block, first: int) -> bool:
    """Whether the indices count from ``first`` on, and times and processes are valid."""
    nemesis = np.flatnonzero(block.process == NEMESIS_CODE).tolist()
    return (
        [op.index for op in block.ops] == list(range(first, first + len(block.ops)))
        and not (block.time < 0).any()
        and not (block.process < NEMESIS_CODE).any()
        and all(block.ops[at].process == NEMESIS and block.ops[at].type == INFO for at in nemesis)
    )


def ints(values: Any) -> Integers:
    """Return a column of integers as int64.

    Raises:
        OverflowError: a number exceeds 64 bits.
        TypeError: the values are not integers.
    """
    if isinstance(values, np.ndarray):
        if values.dtype.kind not in "iub":
            raise TypeError("a column has values that are not integers")
        return values.astype(np.int64, copy=False)
    if isinstance(values, (bytes, bytearray)):
        raise TypeError("a column has values that are not integers")
    # numpy would convert fractions and strings.
    return np.frombuffer(values if isinstance(values, array) else array("q", values), np.int64)


def history_error(source: Source, at: int, reason: str, kind: str = "") -> UsageError:
    """Return the error for a file that is not a history (of this kind) because of the text at the byte ``at``."""
    what = f"{kind} history".lstrip()
    return UsageError(f"{source.name} is not a {what}: line {source.line_of(at)}: {_short(reason)}")


_MISSING: Final = re.compile(r"Object missing required field `(\w+)`")
_OTHER: Final = re.compile(r"Expected `([^`]+)`, got `([^`]+)`(?: - at `\$\.?([^`]*)`)?")
_CHOICE: Final = re.compile(r"Invalid enum value (.+) - at `\$\.?([^`]*)`")
_JSON_TYPES: Final = {
    "int": "an integer",
    "float": "a fraction",
    "str": "a string",
    "bool": "a boolean",
    "array": "a list",
    "object": "a map",
    "null": "nil",
}


def _describe_error(error: msgspec.ValidationError) -> str:
    """Return the problem in words: ``not an operation: its time is a string, not an integer``."""
    text = str(error)
    if text.startswith("Integer value out of range"):
        return TOO_MANY_DIGITS
    if match := _MISSING.fullmatch(text):
        text = f"it has no {match[1]}"
    elif match := _CHOICE.fullmatch(text):
        text = f"its {match[2]} is {match[1]}, none of {', '.join(TYPES)}"
    elif match := _OTHER.fullmatch(text):
        expected, got = ([_JSON_TYPES.get(name, name) for name in names.split(" | ")] for names in (match[1], match[2]))
        text = f"{f'its {match[3]}' if match[3] else 'it'} is {' or '.join(got)}, not {' or '.join(expected)}"
    return f"not an operation: {text}"


def _short(text: str) -> str:
    """Shorten text from the file, and remove control characters, so that a terminal can show it."""
    text = "".join(letter if letter.isprintable() else "?" for letter in text[:201])
    return text if len(text) <= 200 else text[:200] + "…"


_MAX: Final = 2**63 - 1
_DECODER: Final = msgspec.json.Decoder(Op)


class JsonLines:
    """What this harness records: JSON objects with the fields of ``Op``.

    Indices count from 0, times never decrease, and no process goes on after an ``info``. Anything else is damage.
    """

    title = "JSON lines"
    foreign = False

    def blocks(self, source: Source, start: int = 0, first: int = 0, time: int = 0) -> Iterator[Block]:
        """See ``Format``. An incomplete last line becomes a warning."""
        for text in source.line_blocks(start):
            block = _decode_all(text, start, first, time)
            blocks = parse_lines(source, text, start, _Parser(first, time).parse) if block is None else [block]
            for block in blocks:
                yield block
                first += len(block.ops)
                time = int(block.time[-1])
            start += len(text)

    def op(self, text: bytes, index: int) -> Op:
        """See ``Format``."""
        del index
        return _DECODER.decode(text)

    def lead(self, text: bytes) -> int:
        """See ``Format``."""
        return len(text) - len(text.lstrip())


def decode_lines(text: bytes, *decoders: msgspec.json.Decoder[Any]) -> tuple[list[Any], Integers] | None:
    """Return the objects of the first decoder that can read exactly one from each line, and the ends of the lines."""
    if not (text.startswith(b"{") and text.endswith(b"}\n")):
        return None
    ends = np.flatnonzero(np.frombuffer(text, np.uint8) == ord("\n")) + 1
    # Strings in JSON cannot contain a line break. So if there are as many objects as lines, each line has one object.
    if text.count(b"}\n{") != len(ends) - 1 or has_deep_line(text, np.diff(ends, prepend=0)):
        return None
    for decoder in decoders:
        with contextlib.suppress(*UNREADABLE):
            objects = decoder.decode_lines(text)
            return (objects, ends) if len(objects) == len(ends) else None
    return None


def _decode_all(text: bytes, start: int, first: int, time: int) -> Block | None:
    """Return the block of these lines, or None if there is a problem."""
    if (decoded := decode_lines(text, _DECODER)) is None:
        return None
    try:
        block = make_block(decoded[0], start, np.diff(decoded[1], prepend=0))
    except (OverflowError, TypeError):
        return None
    in_time = block.time[0] >= time and not (np.diff(block.time) < 0).any()
    return block if in_time and is_in_order(block, first) else None


class _Parser:
    """Parses lines one by one and checks that they follow each other."""

    def __init__(self, first: int, time: int) -> None:
        self._index = first
        self._time = time

    def parse(self, line: bytes) -> Op | None:
        if not line.strip():
            return None
        if is_too_deep(line):
            raise ValueError(TOO_DEEP)
        try:
            op = _DECODER.decode(line)
        except UNREADABLE as error:
            # A killed harness leaves the beginning of an operation without a line break.
            if not line.endswith(b"\n") and line.startswith(b"{"):
                raise IncompleteLine from None
            raise ValueError(in_words(error)) from None
        self._follow(op)
        return op

    def _follow(self, op: Op) -> None:
        """Go on to the next operation; raise a ValueError if it cannot be the next one."""
        if op.index != self._index:
            raise ValueError(f"the index is {op.index} where {self._index} should be")
        if not 0 <= op.time <= _MAX:
            raise ValueError(f"the time {op.time} is not within 0 and 2^63")
        if op.time < self._time:
            raise ValueError(f"the time goes back, from {self._time} to {op.time}")
        if op.process == NEMESIS:
            if op.type != INFO:
                raise ValueError(f"an operation of the nemesis is always info, not {op.type}")
        elif not isinstance(op.process, int) or not 0 <= op.process <= _MAX:
            raise ValueError("the process is neither a number from 0 nor the nemesis")
        self._index += 1
        self._time = op.time


def in_words(error: Exception) -> str:
    """Return why msgspec could not read a text."""
    if isinstance(error, msgspec.ValidationError):
        return _describe_error(error)
    if isinstance(error, RecursionError):
        return TOO_DEEP
    return "not JSON: " + ("it is not UTF-8; save the file as UTF-8" if "UTF-8" in str(error) else str(error))
