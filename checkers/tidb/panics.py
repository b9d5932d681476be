"""Finds the panics that TiDB has recovered in a statement. The server goes on, and the client sees only error 1105."""

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.grouping import group_by
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.known import without_numbers
from quorumquake.harness.core.text import count, instant, printable
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.history.history import History
from quorumquake.harness.history.panic_words import split_backtrace

PANICS: Final = "panics"
PANIC: Final = "statement-panic"

# A record of the log, in text or JSON, whose message tells of a panic.
_RECORD: Final = re.compile(
    r'^\[[^]]*\] \[(?:WARN|ERROR)\] \[[^]]*\] \["([^"]*panic[^"]*)"\]'
    r'|^\{"level":"(?:WARN|ERROR)".*?"message":"([^"]*panic[^"]*)"'
)
_OF_STATEMENT: Final = re.compile(r'\[conn=\d|"conn":\d|executor panicked|aggregation panicked')
# TiDB also panics on purpose, to end a statement that is killed or needs too much memory. That is never an error
# of Go's runtime, and has a known text if it reaches the loop of the connection.
_LAST_RESORT: Final = "connection running loop panic"
_ON_PURPOSE: Final = re.compile(r"\[executor:\d+\]|Out Of .{0,30}(?:Quota|Limit)")
_OF_RUNTIME: Final = re.compile(r"runtime\.(?:goPanic|sigpanic|panic(?:mem|divide|dottype))")
_ERROR: Final = re.compile(r'(?:\[|,")(?:err|error|recover|r)(?:=|":)"((?:[^"\\]|\\.)*)"')
_FRAME: Final = re.compile(r"^\s+(\S+\.go:\d+)")


class LoggedLine(NamedTuple):
    """A line of a node's log, at a time of the history in ns."""

    node: str
    time: int
    text: str


class StatementPanics:
    """The checker of the ``lines`` of TiDB's logs. Equal panics become one anomaly."""

    name = PANICS

    def __init__(self, lines: Iterable[LoggedLine]) -> None:
        self._lines = lines

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return invalid if a statement has panicked. No fault excuses that."""
        del history, context
        panics = [line._replace(text=panic) for line in self._lines if (panic := panic_in(line.text))]
        groups = group_by(sorted(panics, key=lambda panic: panic.time), lambda panic: without_numbers(panic.text))
        anomalies = [_anomaly(equal) for equal in groups.values()]
        return Verdict(self.name, not panics, anomalies=anomalies, counts={PANIC: len(anomalies)} if panics else {})


def panic_in(line: str) -> str:
    """Return the error and the place of the panic of a statement that a line of the log tells of; else empty."""
    record = _RECORD.search(line)
    if record is None:
        return ""
    message = record[1] or record[2]
    head, frames = split_backtrace(line)
    error = found[1] if (found := _ERROR.search(head)) else message
    is_of_runtime = error.startswith("runtime error: ") or any(map(_OF_RUNTIME.match, frames))
    if not _OF_STATEMENT.search(head) or not (
        is_of_runtime or (message == _LAST_RESORT and not _ON_PURPOSE.search(error))
    ):
        return ""
    # Each function that passes the panic on adds frames above those of its origin.
    origin = max((at for at, frame in enumerate(frames) if frame.startswith("runtime.gopanic")), default=len(frames))
    places = (place[1] for place in map(_FRAME.match, frames[origin:]) if place and "runtime/" not in place[1])
    return printable(" at ".join(filter(None, (error[:200], next(places, "")))), 400)


def _anomaly(equal: list[LoggedLine]) -> Anomaly:
    node, time, panic = equal[0]
    again = f", and in {count(len(equal) - 1, 'later one')}" if equal[1:] else ""
    text = f"{PANIC}: {node} recovered from a panic in a statement at {instant(time)}{again}: {panic}"
    return Anomaly(PANIC, [], text, start_ns=time, end_ns=time, facts=Facts.of_crash(node, panic))
