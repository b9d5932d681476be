"""Reads the text that Jepsen prints: ``history.txt``, ``jepsen.log`` and the logs of its oldest tests.

An operation is ``PROCESS :type :f VALUE ERROR``, separated by tabs. In a log the time and the name of the logger come
before it, and other messages between operations. There are no indices, and the time of a log only shows whether its
lines are in order.
"""

from __future__ import annotations

import contextlib
import functools
import io
import itertools
import re
from collections.abc import Collection, Iterator
from typing import Any, Final

import msgspec

from quorumquake.harness.core.op import FAIL, INFO, Op, OpType
from quorumquake.harness.history.dialect import Dialect
from quorumquake.harness.history.edn import END, Closed, EdnError, Unfinished, read_value
from quorumquake.harness.history.edn_spelling import respell
from quorumquake.harness.history.entries import NO_TIMES, complete, parse_map
from quorumquake.harness.history.format import UNREADABLE, Block, IncompleteLine, parse_lines
from quorumquake.harness.history.other_fields import Moment
from quorumquake.harness.history.source import Source

_LEVEL: Final = rb"(?:[^\t\n]*\t)?(?:TRACE|DEBUG|INFO|WARN|ERROR|FATAL)\s"
_LOGGED: Final = rb"(?:" + _LEVEL + rb"[^\t\n]*?jepsen[\w.$]{0,200}+(?:\s+-|:)\s+)?"
_ENTRY: Final = re.compile(_LOGGED + rb"(:?\w[^\s:]*)\s+(:(?:invoke|ok|fail|info))\s+(:\S+)(\t|\s)\s*(.*)", re.DOTALL)
_MESSAGE: Final = re.compile(_LEVEL + rb"(?!.*\t:)", re.DOTALL)
_STAMP: Final = re.compile(rb"(?:[A-Z]+ +\[)?(\d{4})-(\d\d)-(\d\d)[ T](\d\d):(\d\d):(\d\d)[,.](\d{3})")
_MISSHAPEN: Final = "not a line of Jepsen's log: PROCESS, :type, :f and a value, separated by tabs"
_NUMBER: Final = re.compile(rb"0|[1-9]\d{0,17}")
_WORD: Final = re.compile(rb":([\w-]+)\s*")
_KEY: Final = "=v="  # of the map around a column


class _Column(msgspec.Struct, forbid_unknown_fields=True):
    """A column in a map of its own. Only then does ``respell`` show that it is exactly one value."""

    value: Any = msgspec.field(name=_KEY)


_DECODE: Final = msgspec.json.Decoder(_Column).decode


class TextLog:
    """The text that Jepsen prints.

    ``nil`` is the value of a read without an answer, and ``[a b]`` that of a compare-and-set from a to b. In the oldest
    logs an ``:info`` has the error ``:timed-out`` instead of a value.
    """

    title = "Jepsen's text log"
    foreign = True

    def __init__(self, dialect: Dialect) -> None:
        self._dialect = dialect
        self.dialect: Dialect | None = dialect
        self._may_continue = False  # the next line may continue an error or a message

    @staticmethod
    def matches(sample: bytes) -> bool:
        """Whether a file that begins like this has this format."""
        first = sample.lstrip().partition(b"\n")[0]
        return _ENTRY.match(first) is not None or _MESSAGE.match(first) is not None

    def blocks(self, source: Source, start: int = 0, first: int = 0, time: int = 0) -> Iterator[Block]:
        """See ``Format``. An incomplete last line becomes a warning."""
        del time
        source.assume(NO_TIMES)
        indices, end = itertools.count(first), start  # ``end`` is that of the last span
        for text in source.line_blocks(start):
            for block in self._parse(source, text, start, indices):
                block.lengths[0] += start - end  # other messages may have ended the text before
                yield block._replace(start=end)
                end += int(block.lengths.sum())
            start += len(text)

    def _parse(self, source: Source, text: bytes, start: int, indices: Iterator[int]) -> Iterator[Block]:
        """Parse the lines at the byte ``start``. Most values are respelled together and decoded as JSON."""
        matches = list(map(_ENTRY.match, io.BytesIO(text)))
        json = _as_json(dict.fromkeys([match[5].partition(b"\t")[0] for match in matches if match]))
        remaining, moments = iter(matches), self._dialect.fields.moments

        def parse(line: bytes) -> Op | None:
            match = next(remaining)
            try:
                if match is None and self._is_other(line, source):
                    return None
                index = next(indices)
                op = (match and self._usual_op(match, index, json)) or self.op(line, index)
            except ValueError:
                if line.endswith(b"\n"):
                    raise
                raise IncompleteLine from None
            if stamp := _STAMP.match(line):
                moments[index] = _moment(stamp.groups())
            return op

        return parse_lines(source, text, start, parse)

    def _usual_op(self, match: re.Match[bytes], index: int, json: dict[bytes, bytes]) -> Op | None:
        """Return the operation of a client with a number if JSON can spell its value; None if ``op`` must read it."""
        text, tab, behind = match[5].partition(b"\t")
        self._may_continue = bool(tab) and match[2] in (b":fail", b":info")
        if (head := _head(match.group(1, 2, 3))) is None:
            return None
        process, entry_type, f = head
        if (tab and match[4] != tab) or (entry_type == INFO and text.startswith(b":")):
            return None
        try:
            value = _DECODE(json.get(text, b"")).value
        except UNREADABLE:
            return None
        error = _usual_error(behind) if behind else None
        return Op(index, 0, self._dialect.numbered(process), entry_type, f, value, error)

    def _is_other(self, line: bytes, source: Source) -> bool:
        """Whether a line without an operation is blank, is another message, or continues the text before it."""
        if not line.strip():
            return True
        if not line.endswith(b"\n"):
            raise ValueError(_MISSHAPEN)
        if _MESSAGE.match(line):
            source.assume("other messages of the log skipped")
            self._may_continue = True
        return self._may_continue

    def op(self, text: bytes, index: int) -> Op:
        """See ``Format``.

        Raises:
            ValueError: the line is not an operation.
        """
        match = _ENTRY.match(text, self.lead(text))
        if match is None:
            raise ValueError(_MISSHAPEN)
        process, entry_type, f = (_only_value(column) for column in match.groups()[:3])
        fields = {"process": process, "type": entry_type, "f": f}
        may_fail = entry_type in (FAIL, INFO)
        value, error = _split(match[5].rstrip(), tabs=match[4] == b"\t", may_fail=may_fail)
        if error:
            fields |= {"value": _only_value(value), "error": _error(error)}
        else:
            fields["error" if entry_type == INFO and value.startswith(b":") else "value"] = _only_value(value)
        return complete(parse_map(fields), index, self._dialect)

    def lead(self, text: bytes) -> int:
        """See ``Format``. The operation is in the last line of its span."""
        return text.rstrip().rfind(b"\n") + 1


@functools.lru_cache(maxsize=4096)
def _head(columns: tuple[bytes, ...]) -> tuple[int, OpType, str] | None:
    """Return the process, the type and f; None unless they are a number and two keywords."""
    with contextlib.suppress(ValueError):
        if _NUMBER.fullmatch(columns[0]):
            return int(columns[0]), _only_value(columns[1]), _only_value(columns[2])
    return None


def _usual_error(text: bytes) -> str | list[Any] | None:
    """Return the error behind a value as ``Op`` has it."""
    if word := _WORD.fullmatch(text):
        return word[1].decode()
    error = _error(text.strip()) if text.strip() else None
    return error if error is None or isinstance(error, (str, list)) else [error]


@functools.lru_cache(maxsize=1)  # lines of one millisecond share it
def _moment(stamp: tuple[bytes, ...]) -> Moment:
    return Moment("log", int(b"".join(stamp)))


def _as_json(columns: Collection[bytes]) -> dict[bytes, bytes]:
    """Return the JSON of a ``_Column`` for each of these columns, or at least for most."""
    opening = f"{{:{_KEY} ".encode()
    text = opening + (b"}" + opening).join(columns) + b"}"
    if text.count(_KEY.encode()) != len(columns):
        return {}  # a column could pose as the key
    pieces, ends = respell(text)
    borders = list(itertools.accumulate((len(column) + len(opening) + 1 for column in columns), initial=0))
    if ends == borders[1:]:
        return dict(zip(columns, pieces, strict=True))
    found = dict(zip(itertools.pairwise([0, *ends]), pieces, strict=True))
    spans = zip(columns, itertools.pairwise(borders), strict=True)
    return {column: found[span] for column, span in spans if span in found}


def _split(text: bytes, *, tabs: bool, may_fail: bool) -> tuple[bytes, bytes]:
    """Return the value and the error. Where blanks have replaced the tabs, the error follows the first value."""
    if tabs or not may_fail:
        value, _, error = text.partition(b"\t")
        return value, error.strip()
    _, end = _next_value(text, 0)
    return text[:end], text[end:].strip()


def _error(text: bytes) -> Any:
    """Return an error: one value, or any text, such as the message of an exception."""
    try:
        return _only_value(text)
    except ValueError:
        return text.decode("utf-8", "replace")


def _only_value(text: bytes) -> Any:
    value, end = _next_value(text, 0)
    if value is END or _next_value(text, end)[0] is not END:
        raise ValueError("a column must have one value")
    return value


def _next_value(text: bytes, at: int) -> tuple[Any, int]:
    try:
        value, end = read_value(text + b" ", at)
    except (EdnError, Unfinished) as error:
        raise ValueError(str(error) or "not EDN: a value does not end") from None
    if value is not END and isinstance(value, Closed):
        raise ValueError("not EDN: a bracket closes nothing")
    return value, end
