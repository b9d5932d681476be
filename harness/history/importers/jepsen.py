"""Reads Jepsen's histories in EDN."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from typing import Any, Final

import msgspec
import numpy as np

from quorumquake.harness.history.format import UNREADABLE, Malformed
from quorumquake.harness.history.importers import edn
from quorumquake.harness.history.importers.edn import END, Closed, EdnError, Unfinished, read_value, skip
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

    def records(self, source: Source, start: int = 0) -> Iterator[Records]:
        """See ``Syntax``. An incomplete last record becomes a warning."""
        reader = _Reader(source)
        reader.at = start or reader.at
        return reader.records()

    def record(self, text: bytes) -> Any:
        """See ``Syntax``."""
        return read_value(text)[0]

    def lead(self, text: bytes) -> int:
        """See ``Syntax``."""
        return skip(text)


def first_span(source: Source) -> int:
    """Return the position of the first span."""
    return _Reader(source).at


class _Reader:
    """Reads the records of a file."""

    def __init__(self, source: Source) -> None:
        self._source = source
        self.at = 0  # the position of the next span
        self._closing = b""  # the bracket that closes the list of all operations, if there is one
        self._done = False
        # The operations of the next block, and the ends of their spans relative to ``at``.
        self._raws: list[Any] = []
        self._ends: list[int] = []
        self._error: Malformed | None = None
        self._skip_bracket()

    def records(self) -> Iterator[Records]:
        size = _BLOCK
        while not self._done:
            text = self._source.read(self.at, self.at + size)
            final = len(text) < size
            if len(text) > LINE_LIMIT and not edn.closes_collection(text):
                raise self._too_long(text)
            self._parse(text, final=final)
            block = self._take_block(text)
            if block is not None:
                yield block
            if self._error is not None:
                raise self._error
            if block is None and not self._done:
                if size > LINE_LIMIT:
                    raise self._too_long(text)
                size = LINE_LIMIT + 1
            else:
                size = _BLOCK

    def _too_long(self, text: bytes) -> Malformed:
        return Malformed(self.at + skip(text), f"an operation is longer than {LINE_LIMIT >> 20} MiB")

    def _skip_bracket(self) -> None:
        """Skip the opening bracket if all operations are in one list."""
        text = self._source.read(self.at, self.at + _BLOCK)
        begin = skip(text)
        self._closing = _BRACKETS.get(text[begin : begin + 1], b"")
        if self._closing:
            self.at += begin + 1

    def _parse(self, text: bytes, *, final: bool) -> None:
        """Parse the complete operations. If there is none, find out why."""
        pieces, ends = respell(text)
        at: int | None = 0
        for start, end, json in zip([0, *ends], ends, pieces, strict=False):
            if start != at:
                continue  # after a problem, or because ``#_`` has joined two pieces
            try:
                raw = ENTRY.decode(json)
            except UNREADABLE:
                raw = _decode_any(json)
            if raw is None:
                at = self._parse_tokens(text, start, final=final)
            else:
                self._raws.append(raw)
                self._ends.append(at := end)
        if not pieces:
            self._parse_tokens(text, 0, final=final)

    def _parse_tokens(self, text: bytes, at: int, *, final: bool) -> int | None:
        """Parse an operation that is no JSON. Return its end; None if there is no operation."""
        try:
            value, end = read_value(text, at)
            if not isinstance(value, Closed):
                self._raws.append(value)
                self._ends.append(end)
                return end
            if value is not END:
                self._close(text, end)
            elif final:
                self._finish(text, at)
        except EdnError as error:
            self._error = Malformed(self.at + error.at, str(error))
        except Unfinished:
            if final:
                self._finish(text, at)
        return None

    def _close(self, text: bytes, end: int) -> None:
        """Handle the closing bracket of the list of all operations. Nothing may follow it."""
        at = self.at + end
        behind = self._source.read(at, at + LINE_LIMIT)
        if text[end - 1 : end] != self._closing:
            self._error = Malformed(at - 1, f"not EDN: {text[end - 1 : end].decode()} closes nothing")
        elif skip(behind) < len(behind):
            self._error = Malformed(at + skip(behind), "not EDN: something follows the end of the list")
        self._done = True

    def _finish(self, text: bytes, at: int) -> None:
        """Handle the end of the file. The last operation may be incomplete."""
        begin = skip(text, at)
        if begin < len(text) and _NEXT.search(text, begin):
            self._error = Malformed(self.at + begin, "not EDN: the value that begins here does not end")
        elif begin < len(text):
            self._source.warn_of_incomplete_line()
        elif self._closing:
            self._source.warnings.append(f"{self._source.name} ends before the closing bracket of its list")
        self._done = True

    def _take_block(self, text: bytes) -> Records | None:
        """Return the parsed records, if there are any."""
        if not self._raws:
            return None
        if (rb"\ud" in text or rb"\uD" in text) and _HALF.search(text):
            self._source.assume(HALVES)
        records = Records(self._raws, self.at, np.diff(self._ends, prepend=0))
        self.at += self._ends[-1]
        self._raws, self._ends = [], []
        return records


def _decode_any(json: bytes) -> dict[str, Any] | None:
    """Return a map with any keys; None if there is none. ``read_value`` then finds it, or the reason."""
    with contextlib.suppress(*UNREADABLE):
        return msgspec.json.decode(json, type=dict)
    return None
