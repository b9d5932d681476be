"""Reads Jepsen's histories in EDN."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from typing import Final

import msgspec

from quorumquake.harness.core.op import Op
from quorumquake.harness.history.dialect import Dialect
from quorumquake.harness.history.format import UNREADABLE, Block, Malformed
from quorumquake.harness.history.importers.edn import (
    END,
    Closed,
    EdnError,
    Unfinished,
    closes_collection,
    read_value,
    skip,
)
from quorumquake.harness.history.importers.edn_spelling import respell
from quorumquake.harness.history.importers.entries import (
    ALL_KEYS,
    HALVES,
    SOME_KEYS,
    Assembler,
    FullOp,
    PartialOp,
    complete,
    parse_map,
)
from quorumquake.harness.history.recorder import LINE_LIMIT
from quorumquake.harness.history.source import Source

_BLOCK: Final = 1 << 20  # bytes to read at once
_BRACKETS: Final = {b"[": b"]", b"(": b")"}
_HALF: Final = re.compile(rb"\\u[dD][89abAB]..(?!\\u[dD][c-fC-F])")  # half a character; the other half is missing
_NEXT: Final = re.compile(rb"\n[ \t\r\f\v,]*+(?:#jepsen[^\s{]*+)?\{")


class Edn:
    """Maps with ``:type``, ``:process``, ``:f``, ``:value`` and other keys, see ``entries``."""

    title = "Jepsen's EDN"
    foreign = True

    def __init__(self, dialect: Dialect | None = None) -> None:
        self._dialect = dialect or Dialect()
        self.dialect: Dialect | None = self._dialect

    def blocks(self, source: Source, start: int = 0, first: int = 0, time: int = 0) -> Iterator[Block]:
        """See ``Format``."""
        del time
        return _Reader(source, start, first, self._dialect).blocks()

    def op(self, text: bytes, index: int) -> Op:
        """See ``Format``."""
        return complete(parse_map(read_value(text)[0]), index, self._dialect)

    def lead(self, text: bytes) -> int:
        """See ``Format``."""
        return skip(text)

    def first_span(self, source: Source) -> int:
        """Return the position of the first span."""
        return _Reader(source, 0, 0, Dialect()).at

    def read_first_block(self, source: Source) -> None:
        """Let the source learn what is assumed for the first block."""
        warnings = len(source.warnings)
        with contextlib.suppress(Malformed):
            next(_Reader(source, 0, 0, Dialect()).blocks(), None)
        del source.warnings[warnings:]

    def ends_at(self, source: Source, at: int) -> bool:
        """Whether the history may end at this position, after which no entry follows. If so, add the warnings."""
        reader = _Reader(source, 0, 0, Dialect())
        reader.at = at
        try:
            return next(reader.blocks(), None) is None
        except Malformed:
            return False


class _Reader:
    """Reads the operations of a file."""

    def __init__(self, source: Source, start: int, first: int, dialect: Dialect) -> None:
        self._source = source
        self.at = start  # the position of the next span
        self._assembler = Assembler(source, first, dialect)
        self._closing = b""  # the bracket that closes the list of all operations, if there is one
        self._done = False
        # The operations of the next block, and the ends of their spans relative to ``at``.
        self._raws: list[PartialOp | FullOp] = []
        self._ends: list[int] = []
        self._error: Malformed | None = None
        self._skip_bracket()

    def blocks(self) -> Iterator[Block]:
        size = _BLOCK
        while not self._done:
            text = self._source.read(self.at, self.at + size)
            final = len(text) < size
            if len(text) > LINE_LIMIT and not closes_collection(text):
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
        decoder = SOME_KEYS if b":ext" in text else ALL_KEYS  # ``Assembler`` looks into ext only if keys are missing
        at: int | None = 0
        for start, end, json in zip([0, *ends], ends, pieces, strict=False):
            if start != at:
                continue  # after a problem, or because ``#_`` has joined two pieces
            try:
                raw = decoder.decode(json)
            except UNREADABLE as error:
                if isinstance(error, msgspec.ValidationError):
                    decoder = SOME_KEYS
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
                self._raws.append(parse_map(value))
                self._ends.append(end)
                return end
            if value is not END:
                self._close(text, end)
            elif final:
                self._finish(text, at)
        except EdnError as error:
            self._error = Malformed(self.at + error.at, str(error))
        except ValueError as error:
            self._error = Malformed(self.at + skip(text, at), str(error))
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

    def _take_block(self, text: bytes) -> Block | None:
        """Return a block of the parsed operations, up to the first that is invalid."""
        if (rb"\ud" in text or rb"\uD" in text) and _HALF.search(text):
            self._source.assume(HALVES)
        raws, ends = self._raws, self._ends
        self._raws, self._ends = [], []
        block = self._assembler.assemble(raws, ends, self.at)
        if self._assembler.problem:
            begin = ends[self._assembler.taken - 1] if self._assembler.taken else 0
            self._error = Malformed(self.at + skip(text, begin), self._assembler.problem)
        if block is not None:
            self.at += ends[self._assembler.taken - 1]
        return block


def _decode_any(json: bytes) -> PartialOp | None:
    """Return an operation with any keys; None if there is none. ``read_value`` then finds it, or the reason."""
    with contextlib.suppress(msgspec.MsgspecError, ValueError):
        return parse_map(msgspec.json.decode(json))
    return None
