"""Reads Jepsen's histories in EDN."""

import re
from collections.abc import Iterator
from typing import Any, Final

import msgspec
import numpy as np

from quorumquake.harness.history.format import UNREADABLE, Malformed
from quorumquake.harness.history.importers.edn import ClosingBracket, EdnError, Unfinished, only_value, read_value, skip
from quorumquake.harness.history.importers.edn_spelling import respell
from quorumquake.harness.history.importers.records import ENTRY, HALVES, RecordBlock
from quorumquake.harness.history.recorder import LINE_LIMIT
from quorumquake.harness.history.source import Source

_BLOCK: Final = 1 << 20  # bytes to read at once
_BRACKETS: Final = frozendict({b"[": b"]", b"(": b")"})
_HALF: Final = re.compile(rb"\\u[dD][89abAB]..(?!\\u[dD][c-fC-F])")  # half a character; the other half is missing
_NEXT: Final = re.compile(rb"\n[ \t\r\f\v,]*+(?:#jepsen[^\s{]*+)?\{")


class Edn:
    """The ``Syntax`` of EDN: maps on separate lines, or in one list."""

    title = "Jepsen's EDN"
    record = staticmethod(only_value)
    lead = staticmethod(skip)

    def records(self, source: Source, start: int = 0) -> Iterator[RecordBlock]:
        """Yield the EDN records from the byte ``start`` on, in blocks. An incomplete last one becomes a warning."""
        first, closing = _first_span(source)
        at = start or first
        size = _BLOCK
        while True:
            text = source.read(at, at + size)
            values, ends, bracket = _parse(text, at)
            if values:
                if (rb"\ud" in text or rb"\uD" in text) and _HALF.search(text):
                    source.assume(HALVES)
                yield RecordBlock(values, at, np.diff(ends, prepend=0))
                at = at + ends[-1]
                size = _BLOCK
            elif bracket:
                return _close(source, at + ends[0], bracket, closing)
            elif len(text) < size:
                return _finish(source, text, at, closing)
            elif size > LINE_LIMIT:
                raise Malformed(at + skip(text), f"an operation is longer than {LINE_LIMIT >> 20} MiB")
            else:
                size = LINE_LIMIT + 1


def _first_span(source: Source) -> tuple[int, bytes]:
    """Return the byte at which the records begin, and the bracket that closes their list; empty without a list."""
    text = source.read(0, _BLOCK)
    begin = skip(text)
    closing = _BRACKETS.get(text[begin : begin + 1], b"")
    return begin + 1 if closing else 0, closing


def _parse(text: bytes, at: int) -> tuple[list[Any], list[int], bytes]:
    """Parse the complete EDN records in ``text``, which begins at the byte ``at`` of the file.

    Return the records, their ends in ``text``, and the closing bracket that follows them, if any. If there is only the
    bracket, return its end. Parsing stops before a malformed record; raise ``Malformed`` if that is the first.
    """
    values = list[Any]()
    ends = list[int]()
    end = 0
    pieces, borders = respell(text)
    if not borders and len(text) <= LINE_LIMIT:  # a longer text would take long, only to be too long
        pieces = [b""]
        borders = [0]
    for start, border, json in zip([0, *borders], borders, pieces, strict=False):
        if start != end:
            continue  # ``#_`` has joined two pieces
        try:
            value = _decode(json)
            end = border
        except UNREADABLE:
            try:
                value, end = read_value(text, start)
            except Unfinished:
                break
            except EdnError as error:
                if values:
                    break
                raise Malformed(at + error.at, str(error)) from None
            if isinstance(value, ClosingBracket):
                return values, ends or [end], value.bracket
        values.append(value)
        ends.append(end)
    return values, ends, b""


def _decode(json: bytes) -> Any:
    try:
        return ENTRY.decode(json)
    except UNREADABLE:
        return msgspec.json.decode(json, type=dict)


def _close(source: Source, end: int, bracket: bytes, closing: bytes) -> None:
    """Raise ``Malformed`` unless ``bracket`` is the expected ``closing`` one and nothing follows it at ``end``."""
    behind = source.read(end, end + LINE_LIMIT)
    if bracket != closing:
        raise Malformed(end - 1, f"not EDN: {bracket.decode()} closes nothing")
    if skip(behind) < len(behind):
        raise Malformed(end + skip(behind), "not EDN: something follows the end of the list")


def _finish(source: Source, text: bytes, at: int, closing: bytes) -> None:
    """Check the unparsed ``text`` at the end of the file: warn if it is cut off, raise if more records follow."""
    begin = skip(text)
    if _NEXT.search(text, begin):
        raise Malformed(at + begin, "not EDN: the value that begins here does not end")
    if begin < len(text):
        source.warn_of_incomplete_line()
    elif closing:
        source.warnings.append(f"{source.name} ends before the closing bracket of its list")
