"""Reads JSON of other tools: objects on lines of their own, over several lines, or in one array."""

from __future__ import annotations

import contextlib
import itertools
import json
from collections.abc import Iterator, Sequence
from typing import Any, Final

import msgspec
import numpy as np

from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.history.format import UNREADABLE, Malformed, decode_lines, describe_error
from quorumquake.harness.history.importers.edn import without_halves
from quorumquake.harness.history.importers.records import ENTRY, HALVES, Entry, Records
from quorumquake.harness.history.nesting import TOO_DEEP, find_values, is_too_deep
from quorumquake.harness.history.recorder import LINE_LIMIT
from quorumquake.harness.history.source import Source, too_long

_BLOCK: Final = 1 << 20  # bytes to read at once
_BETWEEN: Final = b" \t\r\n,"  # may stand between two operations
_ANY: Final = msgspec.json.Decoder()
_ENTRIES: Final = msgspec.json.Decoder(list[Entry])

_Parsed = tuple[Sequence[Any], Sequence[int] | Integers]  # records, and the ends of their spans


class JsonFile:
    """The ``Syntax`` of JSON."""

    title = "JSON"

    def records(self, source: Source, start: int = 0) -> Iterator[Records]:
        """See ``Syntax``. An incomplete last record becomes a warning."""
        reader = _Reader(source, start)
        while (parsed := reader.next()) is not None:
            yield Records(parsed[0], reader.at, np.diff(parsed[1], prepend=0))
            reader.at += int(parsed[1][-1])
        if reader.problem is not None:
            raise reader.problem

    def record(self, text: bytes) -> Any:
        """See ``Syntax``."""
        text = text[_lead(text) :]
        try:
            return ENTRY.decode(text)
        except UNREADABLE:
            return _parse(text, None)

    def lead(self, text: bytes) -> int:
        """See ``Syntax``."""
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
            found = decode_lines(text[: text.rfind(b"\n") + 1], ENTRY, _ANY) or self._parse_objects(text)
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
        with contextlib.suppress(*UNREADABLE):
            return _ENTRIES.decode(b"[" + b",".join(objects) + b"]"), ends[: len(objects)]
        raws: list[Any] = []
        for each, start in zip(objects, starts, strict=False):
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


def _parse(text: bytes, source: Source | None) -> Any:
    """Parse any object, also with strings that are not Unicode. Raise a ValueError if it is not JSON."""
    try:
        value = msgspec.json.decode(text)
    except UNREADABLE as error:
        value = _parse_halves(text, error)
        if source is not None:
            source.assume(HALVES)
    return value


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
