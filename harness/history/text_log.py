"""Reads the text that Jepsen prints: ``history.txt``, ``jepsen.log`` and the logs of its oldest tests.

An operation is ``PROCESS :type :f VALUE ERROR``, separated by tabs. In a log the time and the name of the logger come
before it, and other messages between operations. There are no indices, and the time of a log only shows whether its
lines are in order.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator
from typing import Any, Final

from quorumquake.harness.core.op import FAIL, INFO, Op
from quorumquake.harness.history.dialect import Dialect
from quorumquake.harness.history.edn import END, Closed, EdnError, Unfinished, read_value
from quorumquake.harness.history.entries import NO_TIMES, complete, parse_map
from quorumquake.harness.history.format import Block, IncompleteLine, parse_lines
from quorumquake.harness.history.other_fields import Moment
from quorumquake.harness.history.source import Source

_LEVEL: Final = rb"(?:[^\t\n]*\t)?(?:TRACE|DEBUG|INFO|WARN|ERROR|FATAL)\s"
_LOGGED: Final = rb"(?:" + _LEVEL + rb"[^\t\n]*?jepsen[\w.$]{0,200}+(?:\s+-|:)\s+)?"
_ENTRY: Final = re.compile(_LOGGED + rb"(:?\w[^\s:]*)\s+(:(?:invoke|ok|fail|info))\s+(:\S+)(\t|\s)\s*(.*)", re.DOTALL)
_MESSAGE: Final = re.compile(_LEVEL + rb"(?!.*\t:)", re.DOTALL)
_STAMP: Final = re.compile(rb"(?:[A-Z]+ +\[)?(\d{4})-(\d\d)-(\d\d)[ T](\d\d):(\d\d):(\d\d)[,.](\d{3})")
_MISSHAPEN: Final = "not a line of Jepsen's log: PROCESS, :type, :f and a value, separated by tabs"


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
        indices = itertools.count(first)

        def parse(line: bytes) -> Op | None:
            try:
                op = None if self._is_other(line, source) else self.op(line, next(indices))
            except ValueError:
                if line.endswith(b"\n"):
                    raise
                raise IncompleteLine from None
            if op is not None and (stamp := _STAMP.match(line)):
                self._dialect.fields.moments[op.index] = Moment("log", int(b"".join(stamp.groups())))
            return op

        for text in source.line_blocks(start):
            yield from parse_lines(source, text, start, parse)
            start += len(text)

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
