"""Reads JSON of other tools: objects on lines of their own, over several lines, or in one array."""

import contextlib
import json
from collections.abc import Iterator
from typing import Any, Final

import msgspec
import numpy as np

from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.history.format import UNREADABLE, Malformed, decode_lines, decode_spans, in_words
from quorumquake.harness.history.importers.edn import without_halves
from quorumquake.harness.history.importers.records import ENTRY, HALVES, RecordBlock
from quorumquake.harness.history.nesting import TOO_DEEP, find_values, is_too_deep
from quorumquake.harness.history.recorder import LINE_LIMIT
from quorumquake.harness.history.source import Source, too_long

_BLOCK: Final = 1 << 20  # bytes to read at once
_BETWEEN: Final = b" \t\r\n,"  # may stand between two operations
_NO_OBJECT: Final = "not JSON: an operation is an object in braces"
_ANY: Final = msgspec.json.Decoder()


def _lead(text: bytes) -> int:
    return len(text) - len(text.lstrip(_BETWEEN))


class JsonFile:
    """The ``Syntax`` of JSON."""

    title = "JSON"
    lead = staticmethod(_lead)

    def records(self, source: Source, start: int = 0) -> Iterator[RecordBlock]:
        """Yield the JSON records from the byte ``start`` on, in blocks. An incomplete last one becomes a warning."""
        head = source.read(0, _BLOCK) if start == 0 else b""
        in_array = head.lstrip().startswith(b"[")
        at = head.index(b"[") + 1 if in_array else start
        size = _BLOCK
        while True:
            text = source.read(at, at + size)
            values, ends = decode_lines(text[: text.rfind(b"\n") + 1], ENTRY, _ANY) or _parse_objects(source, text, at)
            if values:
                yield RecordBlock(values, at, np.diff(ends, prepend=0))
                at = at + int(ends[-1])
                size = _BLOCK
            elif len(text) < size:
                return _finish(source, text, at, in_array=in_array)
            elif size > LINE_LIMIT:
                raise too_long(source.name, source.line_of(at + _lead(text)))
            else:
                size = LINE_LIMIT + 1

    def record(self, text: bytes) -> Any:
        """Parse the text of one record, after any blanks and commas."""
        text = text[_lead(text) :]
        try:
            return ENTRY.decode(text)
        except UNREADABLE:
            return _parse(text, None)


def _parse_objects(source: Source, text: bytes, at: int) -> tuple[list[Any], list[int]]:
    """Parse the complete JSON objects in ``text``; return them and their ends in it.

    ``text`` begins at the byte ``at`` of the file. Parsing stops before a malformed object; raise ``Malformed`` if that
    is the first.
    """
    starts, ends = find_values(text)
    if starts and (values := _decode_objects(text, np.array(starts), np.array(ends))) is not None:
        return values, ends
    values = []
    for before, start, end in zip([0, *ends], starts, ends, strict=False):
        if text[before:start].strip(_BETWEEN) or is_too_deep(text[start:end]):
            break
        try:
            values.append(_parse(text[start:end], source))
        except ValueError as error:
            if values:
                break
            raise Malformed(at + start, str(error)) from None
    if not values and starts and starts[0] > _lead(text):
        raise Malformed(at + _lead(text), _NO_OBJECT)
    if not values and is_too_deep(text):
        raise Malformed(at + _lead(text), TOO_DEEP)
    return values, ends[: len(values)]


def _decode_objects(text: bytes, starts: Integers, ends: Integers) -> list[Any] | None:
    """Decode the objects between ``starts`` and ``ends`` all at once; return None if any has a problem."""
    letters = np.frombuffer(text, np.uint8, int(ends[-1])).copy()
    between = np.repeat(np.tile([True, False], len(ends)), np.diff(np.column_stack((starts, ends)).ravel(), prepend=0))
    letters[between & (letters == ord(","))] = ord(" ")
    return decode_spans(letters.tobytes(), ends, ENTRY, _ANY)


def _finish(source: Source, text: bytes, at: int, *, in_array: bool) -> None:
    """Check the unparsed ``text`` at the end of the file: warn if it is cut off, raise if it is malformed."""
    rest = text[_lead(text) :]
    if in_array and rest.startswith(b"]"):
        if behind := rest[1:].lstrip():
            raise Malformed(at + len(text) - len(behind), "not JSON: something follows the end of the array")
    elif rest.startswith(b"{") and not rest.endswith(b"\n"):
        source.warn_of_incomplete_line()
    elif rest:
        try:
            msgspec.json.decode(rest.partition(b"\n")[0])
        except UNREADABLE as error:
            raise Malformed(at + _lead(text), in_words(error)) from None
        raise Malformed(at + _lead(text), _NO_OBJECT)
    elif in_array:
        source.warnings.append(f"{source.name} ends before the closing bracket of its array")


def _parse(text: bytes, source: Source | None) -> Any:
    """Parse any object. Raise a ValueError if it is not JSON.

    Its strings may have halves of characters beyond 16 bits, as cutting a string leaves them.
    """
    try:
        return msgspec.json.decode(text)
    except UNREADABLE as error:
        if not isinstance(error, UnicodeDecodeError) and rb"\u" in text:
            with contextlib.suppress(ValueError, RecursionError):
                value = _mended(json.loads(text))
                if source is not None:
                    source.assume(HALVES)
                return value
        raise ValueError(in_words(error)) from None


def _mended(value: Any) -> Any:
    """Return a JSON value with the lone surrogates in all its strings replaced by escapes."""
    if isinstance(value, str):
        return without_halves(value)
    if isinstance(value, list):
        return list(map(_mended, value))  # a comprehension would take a second frame for each level
    if isinstance(value, dict):
        return dict(zip(map(_mended, value), map(_mended, value.values()), strict=True))
    return value
