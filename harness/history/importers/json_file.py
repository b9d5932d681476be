"""Reads JSON of other tools: objects on lines of their own, over several lines, or in one array."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterator, Sequence
from typing import Any, Final

import msgspec
import numpy as np

from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.dialect import Dialect
from quorumquake.harness.history.format import UNREADABLE, Block, JsonLines, Malformed, decode_lines, describe_error
from quorumquake.harness.history.importers.edn import without_halves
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
from quorumquake.harness.history.nesting import TOO_DEEP, find_values, is_too_deep
from quorumquake.harness.history.recorder import LINE_LIMIT
from quorumquake.harness.history.source import Source, too_long

_BLOCK: Final = 1 << 20  # bytes to read at once
_BETWEEN: Final = b" \t\r\n,"  # may stand between two operations

_LISTS: Final = (msgspec.json.Decoder(list[FullOp]), msgspec.json.Decoder(list[PartialOp]))

_Parsed = tuple[Sequence[PartialOp | FullOp], Sequence[int] | Integers]  # entries, and the ends of their spans


class JsonFile(JsonLines):
    """JSON objects with the fields of ``Op``. ``entries`` says which may be missing."""

    title = "JSON"

    def __init__(self, dialect: Dialect) -> None:
        self.foreign = dialect.alone
        self._dialect = dialect
        self.dialect: Dialect | None = dialect

    def blocks(self, source: Source, start: int = 0, first: int = 0, time: int = 0) -> Iterator[Block]:
        """See ``Format``. An incomplete last operation becomes a warning."""
        assembler = Assembler(source, first, self._dialect)
        reader = _Reader(source, start)
        while (parsed := reader.next()) is not None:
            raws, ends = parsed
            at = reader.at
            block = assembler.assemble(raws, ends, at)
            if block is not None:
                self.foreign |= assembler.foreign or block.time[0] < time or bool((np.diff(block.time) < 0).any())
                time = int(block.time[-1])
                yield block
            if assembler.problem:
                at += int(ends[assembler.taken - 1]) if assembler.taken else 0
                raise Malformed(at + self.lead(source.read(at, at + _BLOCK)), assembler.problem)
            reader.at += int(ends[-1])
        if reader.problem is not None:
            raise reader.problem

    def op(self, text: bytes, index: int) -> Op:
        """See ``Format``."""
        text = text[self.lead(text) :]
        if not self.foreign:
            return super().op(text, index)
        try:
            raw = SOME_KEYS.decode(text)
        except UNREADABLE:
            raw = _parse(text, None)
        return complete(raw, index, self._dialect)

    def lead(self, text: bytes) -> int:
        """See ``Format``."""
        return _lead(text)


class _Reader:
    """Parses the entries of a file, as many at once as possible.

    Attributes:
        at: the position of the next span. The caller moves it behind the entries that it has taken.
        problem: why there are no more entries, if the file does not end there.
    """

    def __init__(self, source: Source, start: int) -> None:
        self._source = source
        self.at = start
        self.problem: Malformed | None = None
        self._in_array = False
        text = source.read(start, start + _BLOCK)
        if start == 0 and text.lstrip().startswith(b"["):
            self._in_array = True
            self.at = text.index(b"[") + 1

    def next(self) -> _Parsed | None:
        """Return the next entries and the ends of their spans relative to ``at``; None if there are no more."""
        size = _BLOCK
        while True:
            text = self._source.read(self.at, self.at + size)
            found = decode_lines(text[: text.rfind(b"\n") + 1], ALL_KEYS, SOME_KEYS) or self._parse_objects(text)
            if found is not None or self.problem is not None:
                return found
            if len(text) < size:
                return self._finish(text)
            if size > LINE_LIMIT:
                raise too_long(self._source.name, self._source.line_of(self.at + _lead(text)))
            size = LINE_LIMIT + 1

    def _parse_objects(self, text: bytes) -> _Parsed | None:
        """Parse the complete objects at the beginning of ``text``, wherever their lines end."""
        starts, ends = find_values(text)
        between = [text[end:start] for end, start in zip([0, *ends], starts, strict=False)]
        if b"".join(between).strip(_BETWEEN):
            good = next(at for at, each in enumerate(between) if each.strip(_BETWEEN))
            starts, ends = starts[:good], ends[:good]
            if not good:
                self.problem = Malformed(self.at + _lead(text), "not JSON: an operation is an object in braces")
        objects = [text[start:end] for start, end in zip(starts, ends, strict=True)]
        objects = list(itertools.takewhile(lambda each: not is_too_deep(each), objects))
        if not objects:
            if self.problem is None and is_too_deep(text):
                self.problem = Malformed(self.at + _lead(text), TOO_DEEP)
            return None
        starts, ends = starts[: len(objects)], ends[: len(objects)]
        array = b"[" + b",".join(objects) + b"]"
        for decoder in _LISTS:
            try:
                return decoder.decode(array), ends
            except UNREADABLE:
                continue
        raws: list[PartialOp | FullOp] = []
        for each, start in zip(objects, starts, strict=True):
            try:
                raws.append(_parse(each, self._source))
            except ValueError as error:
                if not raws:
                    self.problem = Malformed(self.at + start, str(error))
                    return None
                break
        return raws, ends[: len(raws)]

    def _finish(self, text: bytes) -> None:
        """Handle the end of the file, or of the array. The last operation may be incomplete."""
        begin = _lead(text)
        rest = text[begin:]
        if self._in_array and rest.startswith(b"]"):
            if behind := rest[1:].lstrip():
                at = self.at + len(text) - len(behind)
                self.problem = Malformed(at, "not JSON: something follows the end of the array")
        elif rest.startswith(b"{") and not rest.endswith(b"\n"):
            self._source.warn_of_incomplete_line()
        elif rest:
            self.problem = Malformed(self.at + begin, _reason(rest))
        elif self._in_array:
            self._source.warnings.append(f"{self._source.name} ends before the closing bracket of its array")


def _lead(text: bytes) -> int:
    return len(text) - len(text.lstrip(_BETWEEN))


def _reason(rest: bytes) -> str:
    """Say why the value at the beginning of ``rest`` is not JSON."""
    try:
        msgspec.json.decode(rest.partition(b"\n")[0])
    except UNREADABLE as error:
        return _in_words(error)
    return "not JSON: an operation is an object in braces"


def _parse(text: bytes, source: Source | None) -> PartialOp:
    """Parse an object that has other keys, or strings that are not Unicode.

    Raises:
        ValueError: it is not an operation.
    """
    try:
        value = msgspec.json.decode(text)
    except UNREADABLE as error:
        value = _parse_halves(text, error)
        if source is not None:
            source.assume(HALVES)
    return parse_map(value)


def _parse_halves(text: bytes, error: Exception) -> Any:
    """Parse JSON whose strings have halves of characters beyond 16 bits, as cutting a string leaves them."""
    if isinstance(error, UnicodeDecodeError) or rb"\u" not in text:
        raise ValueError(_in_words(error)) from None
    try:
        value = json.loads(text)
    except (ValueError, RecursionError):
        raise ValueError(_in_words(error)) from None
    return _mended(value)


def _in_words(error: Exception) -> str:
    if isinstance(error, RecursionError):
        return TOO_DEEP
    if isinstance(error, msgspec.ValidationError) and str(error).startswith("Integer"):
        return describe_error(error)
    if "UTF-8" in str(error):
        return "not JSON: it is not UTF-8; save the file as UTF-8"
    return f"not JSON: {error}"


def _mended(value: Any) -> Any:
    """Apply ``without_halves`` to all strings."""
    if isinstance(value, str):
        return without_halves(value)
    if isinstance(value, list):
        return list(map(_mended, value))  # a comprehension would take a second frame for each level
    if isinstance(value, dict):
        return dict(zip(map(_mended, value), map(_mended, value.values()), strict=True))
    return value
