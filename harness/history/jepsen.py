"""Reads Jepsen's histories in EDN."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

import numpy as np

from quorumquake.harness.core.op import Op
from quorumquake.harness.history.dialect import Dialect
from quorumquake.harness.history.edn import END, Closed, EdnError, Unfinished, closes_collection, read_value, skip
from quorumquake.harness.history.edn_fast import FastLines, is_plain
from quorumquake.harness.history.edn_ops import parse_op
from quorumquake.harness.history.entries import HALVES, Assembler, FullOp, PartialOp, parse_map
from quorumquake.harness.history.format import (
    Block,
    Malformed,
)
from quorumquake.harness.history.recorder import LINE_LIMIT
from quorumquake.harness.history.source import Source

_BLOCK: Final = 1 << 20  # bytes to read at once
_TO_LEARN: Final = 16  # operations for ``FastLines`` to learn from
_MOST_SLOW: Final = 1000  # operations parsed one by one before ``FastLines`` is given up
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
        return parse_op(text, index, self._dialect)

    def lead(self, text: bytes) -> int:
        """See ``Format``."""
        return skip(text)


class _Reader:
    """Reads the operations of a file.

    Operations that have lines of their own are parsed many at once, if ``FastLines`` can, and else line by line. All
    others are parsed token by token. The result is the same.
    """

    def __init__(self, source: Source, start: int, first: int, dialect: Dialect) -> None:
        self._source = source
        self._at = start  # the position of the next span
        self._assembler = Assembler(source, first, dialect)
        self._fast = FastLines()
        self._parsed_slowly = 0  # the number of operations parsed one by one
        self._parsed_fast = 0  # the number of operations parsed by ``FastLines``
        self._closing = b""  # the bracket that closes the list of all operations, if there is one
        self._done = False
        # The operations of the next block, and the ends of their spans relative to ``_at``.
        self._raws: list[PartialOp | FullOp] = []
        self._ends: list[int] = []
        self._error: Malformed | None = None

    def blocks(self) -> Iterator[Block]:
        self._skip_bracket()
        size = _BLOCK
        while not self._done:
            text = self._source.read(self._at, self._at + size)
            final = len(text) < size
            if len(text) > LINE_LIMIT and not closes_collection(text):
                raise self._too_long(text)
            if not self._parse_lines(text) or not self._ends:
                self._parse_tokens(text, self._ends[-1] if self._ends else 0, final=final)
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
        return Malformed(self._at + skip(text), f"an operation is longer than {LINE_LIMIT >> 20} MiB")

    def _skip_bracket(self) -> None:
        """Skip the opening bracket if all operations are in one list."""
        text = self._source.read(self._at, self._at + _BLOCK)
        begin = skip(text)
        self._closing = _BRACKETS.get(text[begin : begin + 1], b"")
        if self._closing:
            self._at += begin + 1

    # Line by line, many at once.

    def _parse_lines(self, text: bytes) -> bool:
        """Parse operations up to the first that has no line of its own. Return whether there was none."""
        if self._closing:
            text = _on_lines(text)
        ends = (np.flatnonzero(np.frombuffer(text, np.uint8) == ord("\n")) + 1).tolist()
        starts = [0, *ends]
        plain = is_plain(text[: starts[-1]])
        low = 0
        while low < len(ends):
            high = low + 1
            line = text[starts[low] : ends[low]]
            if self._parsed_slowly < _TO_LEARN or self._is_too_slow() or not (plain or is_plain(line)):
                if not self._parse_line(line, ends[low]):
                    return False
            else:
                while high < len(ends) and (plain or is_plain(text[starts[high] : ends[high]])):
                    high = len(ends) if plain else high + 1
                if not self._parse_many(text, starts, low, high):
                    return False
            low = high
        return True

    def _is_too_slow(self) -> bool:
        """Whether ``FastLines`` fails for most lines."""
        return self._parsed_slowly > max(_MOST_SLOW, self._parsed_fast)

    def _parse_many(self, text: bytes, starts: list[int], low: int, high: int) -> bool:
        """Parse plain lines, as many at once as possible. Return whether each has an operation or is empty."""
        raws = self._fast.decode(text[starts[low] : starts[high]], high - low)
        if raws is not None:
            self._raws += raws
            self._ends += starts[low + 1 : high + 1]
            self._parsed_fast += high - low
            return True
        if high - low == 1:
            return self._parse_line(text[starts[low] : starts[high]], starts[high])
        if self._is_too_slow():
            return all(self._parse_line(text[starts[at] : starts[at + 1]], starts[at + 1]) for at in range(low, high))
        middle = (low + high) // 2
        return self._parse_many(text, starts, low, middle) and self._parse_many(text, starts, middle, high)

    def _parse_line(self, line: bytes, end: int) -> bool:
        """Parse one line. Return whether it has an operation or is empty."""
        try:
            value, at = read_value(line)
            if value is not END and (isinstance(value, Closed) or read_value(line, at)[0] is not END):
                return False
            if value is not END:
                self._add(value, end)
                self._fast.learn(line, value)
                self._parsed_slowly += 1
        except (Unfinished, EdnError, ValueError):
            return False  # ``_parse_tokens`` finds the problem
        return True

    # Token by token.

    def _parse_tokens(self, text: bytes, at: int, *, final: bool) -> None:
        """Parse operations token by token until the text ends."""
        try:
            while True:
                begin = skip(text, at)
                value, end = read_value(text, at)
                if isinstance(value, Closed):
                    if value is not END:
                        self._close(text, end)
                    elif final:
                        self._finish(text, at)
                    return
                try:
                    self._add(value, end)
                except ValueError as error:
                    self._error = Malformed(self._at + begin, str(error))
                    return
                at = end
        except EdnError as error:
            self._error = Malformed(self._at + error.at, str(error))
        except Unfinished:
            if final:
                self._finish(text, at)

    def _close(self, text: bytes, end: int) -> None:
        """Handle the closing bracket of the list of all operations. Nothing may follow it."""
        at = self._at + end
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
            self._error = Malformed(self._at + begin, "not EDN: the value that begins here does not end")
        elif begin < len(text):
            self._source.warn_of_incomplete_line()
        elif self._closing:
            self._source.warnings.append(f"{self._source.name} ends before the closing bracket of its list")
        self._done = True

    # The parsed operations.

    def _add(self, value: Any, end: int) -> None:
        self._raws.append(parse_map(value))
        self._ends.append(end)

    def _take_block(self, text: bytes) -> Block | None:
        """Return a block of the parsed operations, up to the first that is invalid."""
        if (rb"\ud" in text or rb"\uD" in text) and _HALF.search(text):
            self._source.assume(HALVES)
        raws, ends = self._raws, self._ends
        self._raws, self._ends = [], []
        block = self._assembler.assemble(raws, ends, self._at)
        if self._assembler.problem:
            begin = ends[self._assembler.taken - 1] if self._assembler.taken else 0
            self._error = Malformed(self._at + skip(text, begin), self._assembler.problem)
        if block is not None:
            self._at += ends[self._assembler.taken - 1]
        return block


def _on_lines(text: bytes) -> bytes:
    """Return the text with a line break between operations instead of a blank, if most share a line.

    This also splits lists of maps inside an operation. Such a line does not parse, so the operation is then parsed
    token by token from the original text.
    """
    between = text.count(b"} {:") + text.count(b"} #")
    if text.count(b"\n") >= between or not is_plain(text):
        return text
    return text.replace(b"} {:", b"}\n{:").replace(b"} #", b"}\n#")
