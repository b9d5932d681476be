"""Reads Jepsen's histories in EDN."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

import msgspec
import numpy as np

from quorumquake.harness.history.format import UNREADABLE, Malformed
from quorumquake.harness.history.importers.edn import Closed, EdnError, Unfinished, only_value, read_value, skip
from quorumquake.harness.history.importers.edn_spelling import respell
from quorumquake.harness.history.importers.records import ENTRY, HALVES, Records
from quorumquake.harness.history.recorder import LINE_LIMIT
from quorumquake.harness.history.source import Source

_BLOCK: Final = 1 << 20  # bytes to read at once
_BRACKETS: Final = {b"[": b"]", b"(": b")"}
_HALF: Final = re.compile(rb"\\u[dD][89abAB]..(?!\\u[dD][c-fC-F])")  # half a character; the other half is missing
_NEXT: Final = re.compile(rb"\n[ \t\r\f\v,]*+(?:#jepsen[^\s{]*+)?\{")


class Edn:
    """The ``Syntax`` of EDN: maps on separate lines, or in one list."""

    title = "Jepsen's EDN"
    record, lead = staticmethod(only_value), staticmethod(skip)

    def records(self, source: Source, start: int = 0) -> Iterator[Records]:
        """See ``Syntax``. An incomplete last record becomes a warning."""
        first, closing = first_span(source)
        at, size = start or first, _BLOCK
        while True:
            text = source.read(at, at + size)
            values, ends, bracket = _parse(text, at)
            if values:
                if (rb"\ud" in text or rb"\uD" in text) and _HALF.search(text):
                    source.assume(HALVES)
                yield Records(values, at, np.diff(ends, prepend=0))
                at, size = at + ends[-1], _BLOCK
            elif bracket:
                return _close(source, at + ends[0], bracket, closing)
            elif len(text) < size:
                return _finish(source, text, at, closing)
            elif size > LINE_LIMIT:
                raise Malformed(at + skip(text), f"an operation is longer than {LINE_LIMIT >> 20} MiB")
            else:
                size = LINE_LIMIT + 1


def first_span(source: Source) -> tuple[int, bytes]:
    """Return the position of the first span, and the bracket that closes the list of all operations, if any."""
    text = source.read(0, _BLOCK)
    begin = skip(text)
    closing = _BRACKETS.get(text[begin : begin + 1], b"")
    return begin + 1 if closing else 0, closing


def _parse(text: bytes, at: int) -> tuple[list[Any], list[int], bytes]:
    """Return the complete records at the byte ``at`` and their ends in ``text``; or else a closing bracket and its end.

    The records stop before a problem. Raise ``Malformed`` if the first one has it.
    """
    values, ends, end = list[Any](), list[int](), 0
    pieces, borders = respell(text)
    if not borders and len(text) <= LINE_LIMIT:  # a longer text would take long, only to be too long
        pieces, borders = [b""], [0]
    for start, border, json in zip([0, *borders], borders, pieces, strict=False):
        if start != end:
            continue  # ``#_`` has joined two pieces
        try:
            value, end = _decode(json), border
        except UNREADABLE:
            try:
                value, end = read_value(text, start)
            except Unfinished:
                break
            except EdnError as error:
                if values:
                    break
                raise Malformed(at + error.at, str(error)) from None
            if isinstance(value, Closed):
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
    """Handle the closing bracket of the list of all operations. Nothing may follow it."""
    behind = source.read(end, end + LINE_LIMIT)
    if bracket != closing:
        raise Malformed(end - 1, f"not EDN: {bracket.decode()} closes nothing")
    if skip(behind) < len(behind):
        raise Malformed(end + skip(behind), "not EDN: something follows the end of the list")


def _finish(source: Source, text: bytes, at: int, closing: bytes) -> None:
    """Handle the end of the file. The last operation may be incomplete."""
    begin = skip(text)
    if _NEXT.search(text, begin):
        raise Malformed(at + begin, "not EDN: the value that begins here does not end")
    if begin < len(text):
        source.warn_of_incomplete_line()
    elif closing:
        source.warnings.append(f"{source.name} ends before the closing bracket of its list")
