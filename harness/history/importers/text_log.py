"""Reads the text that Jepsen prints: ``history.txt``, ``jepsen.log`` and the logs of its oldest tests.

An operation is ``PROCESS :type :f VALUE ERROR``, separated by tabs. In a log the time and the name of the logger come
before it, and other messages between operations. There are no indices, and the time of a log only shows whether its
lines are in order.
"""

import contextlib
import functools
import itertools
import re
from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import Any, Final

import numpy as np

from quorumquake.harness.core.op import FAIL, INFO, Op, OpType
from quorumquake.harness.history.format import Malformed
from quorumquake.harness.history.importers.edn import END, only_value, read_value
from quorumquake.harness.history.importers.edn_spelling import read_columns
from quorumquake.harness.history.importers.records import NO_TIMES, UNSET, RecordBlock, as_map, error_of
from quorumquake.harness.history.source import Source

_LEVEL: Final = rb"(?:[^\t\n]*\t)?(?:TRACE|DEBUG|INFO|WARN|ERROR|FATAL)\s"
_LOGGED: Final = rb"(?:" + _LEVEL + rb"[^\t\n]*?jepsen[\w.$]{0,200}+(?:\s+-|:)\s+)?"
_ENTRY: Final = re.compile(_LOGGED + rb"(:?\w[^\s:]*)\s+(:(?:invoke|ok|fail|info))\s+(:\S+)(\t|\s)\s*(.*)", re.DOTALL)
# Splits each of many lines into logger, head, value, and the rest from a tab on. They are empty for any other line.
_IN_LINES: Final = rb"(" + _LOGGED + rb")(:?\w[^ \t-\r:]*\s+:(?:invoke|ok|fail|info)\s+:\S+\s+)([^\t\n]*+)(.*+)\n"
_LINES: Final = re.compile(_IN_LINES.replace(rb"\s", rb"[^\S\n]") + rb"|.*\n|.+")
_MESSAGE: Final = re.compile(_LEVEL + rb"(?!.*\t:)", re.DOTALL)
_STAMP: Final = re.compile(rb"(?:[A-Z]+ +\[)?(\d{4})-(\d\d)-(\d\d)[ T](\d\d):(\d\d):(\d\d)[,.](\d{3})")
_MISSHAPEN: Final = "not a line of Jepsen's log: PROCESS, :type, :f and a value, separated by tabs"
_NUMBER: Final = re.compile(rb"0|[1-9]\d{0,17}")
_FIRST_BLOCK: Final = 1 << 16  # bytes; it is read twice, because it shows the kind of the history


class TextLog:
    """The ``Syntax`` of the text that Jepsen prints.

    ``nil`` is the value of a read without an answer, and ``[a b]`` that of a compare-and-set from a to b. In the oldest
    logs an ``:info`` has the error ``:timed-out`` instead of a value.
    """

    title = "Jepsen's text log"

    def __init__(self) -> None:
        self._may_continue = False  # the next line may continue an error or a message

    @staticmethod
    def matches(sample: bytes) -> bool:
        """Whether the first line of ``sample`` is an operation or a message of Jepsen's log."""
        first = sample.lstrip().partition(b"\n")[0]
        return _ENTRY.match(first) is not None or _MESSAGE.match(first) is not None

    def records(self, source: Source, start: int = 0) -> Iterator[RecordBlock]:
        """Yield the records of the log from the byte ``start`` on. An incomplete last line becomes a warning."""
        source.assume(NO_TIMES)
        self._may_continue = False
        end = start  # of the last span
        for text in source.line_blocks(start, _FIRST_BLOCK):
            lines = _Lines(text)
            count, problem = self._read_unusual(lines, source)
            kept = [at for at in range(count) if at not in lines.skipped] if lines.skipped else range(count)
            if kept:
                ends = start + lines.borders[1:][kept if lines.skipped else slice(count)]
                yield RecordBlock(_with_stamps(lines, kept), end, np.diff(ends, prepend=end))
                end = int(ends[-1])
            if problem is not None and lines.line(count).endswith(b"\n"):
                raise Malformed(start + int(lines.borders[count]), problem)
            if problem is not None:
                source.warn_of_incomplete_line()
            start += len(text)

    def _read_unusual(self, lines: _Lines, source: Source) -> tuple[int, str | None]:
        """Parse one by one the log lines that the fast bulk parser left out, and store the results in ``lines``.

        Return the number of lines before the first malformed one and its error message, or the total and None.
        """
        for before, at in itertools.pairwise([-1, *lines.unusual, len(lines.ops)]):
            if before + 1 < at:  # there are usual lines between them
                self._may_continue = bool(lines.rests[at - 1]) and lines.ops[at - 1].type in (FAIL, INFO)
            if at == len(lines.ops):
                break
            line = lines.loggers[at] = lines.line(at)
            try:
                if self._is_other(line, source):
                    lines.skipped.add(at)
                else:
                    lines.ops[at] = self.record(line)
            except ValueError as error:
                return at, str(error)
        return len(lines.ops), None

    def _is_other(self, line: bytes, source: Source) -> bool:
        """Whether the line is no operation: it is blank, another message, or continues the text before it."""
        match = _ENTRY.match(line)
        if match is not None:
            self._may_continue = match[2] in (b":fail", b":info") and b"\t" in match[5]
            return False
        if not line.strip():
            return True
        if not line.endswith(b"\n"):
            raise ValueError(_MISSHAPEN)
        if _MESSAGE.match(line):
            source.assume("other messages of the log skipped")
            self._may_continue = True
        return self._may_continue

    def record(self, text: bytes) -> dict[str, Any]:
        """Parse the last line of ``text`` into the fields of an operation. Raise a ValueError if it is none."""
        match = _ENTRY.match(text, self.lead(text))
        if match is None:
            raise ValueError(_MISSHAPEN)
        process, entry_type, f = (only_value(column) for column in match.groups()[:3])
        fields = {"process": process, "type": entry_type, "f": f}
        may_fail = entry_type in (FAIL, INFO)
        value, error = _split(match[5].rstrip(), tabs=match[4] == b"\t", may_fail=may_fail)
        if error:
            fields |= {"value": only_value(value), "error": _error(error)}
        else:
            fields["error" if entry_type == INFO and value.startswith(b":") else "value"] = only_value(value)
        return fields

    def lead(self, text: bytes) -> int:
        """Return where the last line of ``text`` begins, which holds the operation."""
        return text.rstrip().rfind(b"\n") + 1


class _Lines:
    """A block of log lines. Usual lines, with a numeric process and a simple value, are parsed all at once.

    Attributes:
        borders: where the lines begin, and where the last one ends.
        loggers: for each line what stands before its operation.
        rests: what stands behind its value.
        ops: its operation, if it is usual.
        unusual: the other lines, which have a placeholder in ``ops``.
        skipped: the lines that have turned out to be no operations.
    """

    def __init__(self, text: bytes) -> None:
        self._text = text
        ends = np.flatnonzero(np.frombuffer(text, np.uint8, len(text) - 1) == ord("\n")) + 1
        self.borders = np.concatenate([[0], ends, [len(text)]])
        found = _LINES.findall(text)
        self.loggers, heads, columns, self.rests = (list(map(itemgetter(at), found)) for at in range(4))
        known = {head: _head(head) for head in set(heads)}
        # An ``:info`` may have its error in place of the value.
        decoded = read_columns([column for column in dict.fromkeys(columns) if column and column[0] != ord(":")])
        values = list(map(decoded.get, columns, itertools.repeat(END)))
        parts = list(map(known.__getitem__, heads))
        processes, types, names = (list(map(itemgetter(at), parts)) for at in range(3))
        unusual = {at for at, value in enumerate(values) if value is END}
        unusual.update(itertools.compress(itertools.count(), map((-1).__eq__, processes)))
        errors: list[Any] = [None] * len(found)
        for at in itertools.compress(itertools.count(), self.rests):
            if parts[at][3] and at not in unusual:
                errors[at] = _error(self.rests[at].strip())
            else:
                unusual.add(at)
        unset = itertools.repeat(UNSET)
        self.ops: list[Any] = list(map(Op, unset, unset, processes, types, names, values, errors))
        self.unusual = sorted(unusual)
        self.skipped = set[int]()

    def line(self, at: int) -> bytes:
        """Return a line."""
        return self._text[self.borders[at] : self.borders[at + 1]]


@functools.lru_cache(maxsize=4096)
def _head(text: bytes) -> tuple[int, OpType, str, bool]:
    """Parse the start of a log line into process, type, operation name, and whether a tab follows.

    The process is -1 if the text does not parse, or its process is not a number.
    """
    with contextlib.suppress(ValueError):
        if (match := _ENTRY.match(text)) and _NUMBER.fullmatch(match[1]):
            return int(match[1]), only_value(match[2]), only_value(match[3]), match[4] == b"\t"
    return -1, INFO, "", False


def _with_stamps(lines: _Lines, kept: Sequence[int]) -> list[Any]:
    """Return the records of the ``kept`` lines, with the logger's time as the field ``timestamp``."""
    records = lines.ops
    for at in itertools.compress(kept, map(lines.loggers.__getitem__, kept)):
        if stamp := _STAMP.match(lines.loggers[at]):
            records[at] = {**as_map(records[at]), "timestamp": int(b"".join(stamp.groups()))}
    return [records[at] for at in kept] if lines.skipped else records[: len(kept)]


def _split(text: bytes, *, tabs: bool, may_fail: bool) -> tuple[bytes, bytes]:
    """Split the end of a log line into the value and the error, which may be empty.

    A tab separates them. If the line has no ``tabs`` and the entry ``may_fail``, the error follows the first EDN value.
    """
    if tabs or not may_fail:
        value, _, error = text.partition(b"\t")
        return value, error.strip()
    _, end = read_value(text + b" ")
    return text[:end], text[end:].strip()


@functools.lru_cache
def _error(text: bytes) -> str | list[Any] | None:
    """Parse the error column of a log line as one EDN value, or else keep it as text."""
    try:
        return error_of(only_value(text))
    except ValueError:
        return text.decode("utf-8", "replace") or None
