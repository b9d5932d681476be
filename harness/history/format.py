"""The interface of file formats (blocks of operations and their positions in the file), and the harness's own format.

Each operation has a span of bytes. Spans follow each other without gaps: comments and blank lines before an operation
belong to its span. So the lengths of the spans are enough to find an operation again.

The harness's own format has one operation in each line, as a JSON object.
"""

import contextlib
import io
import re
from array import array
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple, Protocol

import msgspec
import numpy as np

from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.core.credentials import public_op
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.input_limits import DIGITS, LINE
from quorumquake.harness.core.op import INFO, NEMESIS, Op
from quorumquake.harness.history.columns import NEMESIS_CODE, TYPE_CODES, TYPES
from quorumquake.harness.history.nesting import TOO_DEEP, has_deep_span, is_too_deep
from quorumquake.harness.history.source import Source

UNREADABLE: Final = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)  # what decoding JSON can raise
FIELDS: Final = frozenset((*Op.__struct_fields__, "key"))  # of an entry in any format; others go to ``ext``
TOO_MANY_DIGITS: Final = f"a number has more than {DIGITS}"

_TYPE_OF = TYPE_CODES.__getitem__


class Block(NamedTuple):
    """Consecutive operations. The arrays are of int64."""

    ops: Sequence[Op]
    time: Integers  # nanoseconds; -1 where the file has none
    process: Integers  # ``NEMESIS_CODE`` for the nemesis
    type: Integers  # the codes
    start: int  # the position of the first span in the file
    lengths: Integers  # of the spans, in bytes


class Format(Protocol):
    """A file format.

    Attributes:
        title: what users call it: ``Jepsen's EDN``.
        foreign: whether other tools write it. Then times may decrease, and entries of the nemesis need no pairs.
    """

    title: str
    foreign: bool

    def blocks(self, source: Source, start: int = 0, first: int = 0, time: int = 0) -> Iterator[Block]:
        """Read the operations from the byte ``start`` on, which has the index ``first`` and follows this ``time``.

        Raises:
            Malformed: the file is not a history. All operations before the problem were yielded.
        """
        ...

    def op(self, text: bytes, index: int) -> Op:
        """Parse the bytes of the operation at position ``index``, which ``blocks`` has read before."""
        ...

    def lead(self, text: bytes) -> int:
        """Return how many bytes of ``text``, such as blanks, precede the operation in it."""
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


def make_block(ops: Sequence[Op], start: int, lengths: Integers) -> Block:
    """Build a block from operations, the byte at which they begin in the file, and their lengths in bytes.

    Raises:
        OverflowError: a time or a process exceeds 64 bits.
        TypeError: a process is a string other than ``"nemesis"``.
    """
    process = [op.process for op in ops]
    if NEMESIS in process:
        process = [NEMESIS_CODE if one == NEMESIS else one for one in process]
    times = ints([op.time for op in ops])
    types = ints([_TYPE_OF(op.type) for op in ops])
    return Block(ops, times, ints(process), types, start, lengths)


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
JSON_TYPES: Final = frozendict({
    "int": "an integer",
    "float": "a fraction",
    "str": "a string",
    "bool": "a boolean",
    "array": "a list",
    "object": "a map",
    "null": "nil",
})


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
        expected, got = ([JSON_TYPES.get(name, name) for name in names.split(" | ")] for names in (match[1], match[2]))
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
        """Yield the operations in blocks, as ``Format.blocks``. An incomplete last line becomes a warning."""
        for text in source.line_blocks(start):
            block = _decode_all(text, start, first, time)
            blocks = _parse_lines(source, text, start, first, time) if block is None else [block]
            for block in blocks:
                yield block
                first += len(block.ops)
                time = int(block.time[-1])
            start += len(text)

    def op(self, text: bytes, index: int) -> Op:
        """Decode one JSON line into an operation."""
        del index
        return public_op(_DECODER.decode(text))

    def lead(self, text: bytes) -> int:
        """Return the number of blank bytes at the start of ``text``."""
        return len(text) - len(text.lstrip())


def readable_line(line: bytes) -> bytes:
    """Return a JSON or EDN line unchanged; raise a ValueError if it is too long or too deeply nested to read again."""
    if len(line) > LINE.most:
        raise ValueError(f"it is longer than {LINE}")
    if is_too_deep(line):
        raise ValueError(TOO_DEEP)
    return line


def decode_lines(text: bytes, *decoders: msgspec.json.Decoder[Any]) -> tuple[list[Any], Integers] | None:
    """Decode one JSON object from each line, with the first decoder that accepts all lines.

    Return the objects and the ends of the lines; None if the text has another form.
    """
    if not (text.startswith(b"{") and text.endswith(b"\n")):
        return None
    letters = np.frombuffer(text, np.uint8)
    breaks = np.flatnonzero(letters == ord("\n"))
    last = breaks - 1 - (letters[breaks - 1] == ord("\r"))
    # Strings in JSON cannot contain a line break. So if there are as many objects as lines, each line has one object.
    if (letters[last] != ord("}")).any() or (letters[breaks[:-1] + 1] != ord("{")).any():
        return None
    objects = decode_spans(text, breaks + 1, *decoders)
    return None if objects is None else (objects, breaks + 1)


def decode_spans(text: bytes, ends: Integers, *decoders: msgspec.json.Decoder[Any]) -> list[Any] | None:
    """Decode a JSON value for each span of the text, with the first decoder that accepts all; None if none does.

    The spans follow each other, and end at ``ends``. Only blanks may separate the values.
    """
    if has_deep_span(text, np.diff(ends, prepend=0)):
        return None
    for decoder in decoders:
        with contextlib.suppress(*UNREADABLE):
            values = decoder.decode_lines(text)
            return values if len(values) == len(ends) else None
    return None


def _decode_all(text: bytes, start: int, first: int, time: int) -> Block | None:
    """Decode and validate JSON lines all at once; return None if any line has a problem.

    The lines begin at the byte ``start`` with the index ``first``, and must not be earlier than ``time``.
    """
    if (decoded := decode_lines(text, _DECODER)) is None:
        return None
    try:
        block = make_block(decoded[0], start, np.diff(decoded[1], prepend=0))
    except OverflowError, TypeError:
        return None
    nemesis = [block.ops[at] for at in np.flatnonzero(block.process < 0).tolist()]
    is_counted = [op.index for op in block.ops] == list(range(first, first + len(block.ops)))
    in_time = block.time.min() >= max(time, 0) and not (np.diff(block.time) < 0).any()
    return (
        block if is_counted and in_time and all(op.process == NEMESIS and op.type == INFO for op in nemesis) else None
    )


def _parse_lines(source: Source, text: bytes, start: int, first: int, time: int) -> Iterator[Block]:
    """Parse JSON lines one by one, and yield a block of the good lines before the first problem.

    Then raise ``Malformed``, or only warn if the last line is cut off. The lines begin at the byte ``start`` with the
    index ``first``, and must not be earlier than ``time``.
    """
    ops = list[Op]()
    ends = list[int]()
    end = 0
    problem = ""
    for line in io.BytesIO(text):
        if line.strip():
            try:
                op = None if is_too_deep(line) else _DECODER.decode(line)
                problem = TOO_DEEP if op is None else _why_not_next(op, first + len(ops), ops[-1].time if ops else time)
            except UNREADABLE as error:
                op = None
                problem = in_words(error)
                if not line.endswith(b"\n") and line.startswith(b"{"):  # as a killed harness leaves it
                    source.warn_of_incomplete_line()
                    problem = ""
            if op is None or problem:
                break
            ops.append(op)
            ends.append(end + len(line))
        end += len(line)
    if ops:
        yield make_block(ops, start, np.diff(ints(ends), prepend=0))
    if problem:
        raise Malformed(start + end, problem)


def _why_not_next(op: Op, index: int, time: int) -> str:
    """Return why an operation cannot have this index and follow this time; empty if it can."""
    if op.index != index:
        return f"the index is {op.index} where {index} should be"
    if not 0 <= op.time <= _MAX:
        return f"the time {op.time} is not within 0 and 2^63"
    if op.time < time:
        return f"the time goes back, from {time} to {op.time}"
    if op.process == NEMESIS:
        return "" if op.type == INFO else f"an operation of the nemesis is always info, not {op.type}"
    is_number = isinstance(op.process, int) and 0 <= op.process <= _MAX
    return "" if is_number else "the process is neither a number from 0 nor the nemesis"


def in_words(error: Exception) -> str:
    """Return why msgspec could not read a text."""
    if isinstance(error, msgspec.ValidationError):
        return _describe_error(error)
    if isinstance(error, RecursionError):
        return TOO_DEEP
    return "not JSON: " + ("it is not UTF-8; save the file as UTF-8" if "UTF-8" in str(error) else str(error))
