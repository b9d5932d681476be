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

PANICS: Final = "panics"
PANIC: Final = "statement-panic"
WORDS: Final = (b"panic", b"runtime error")  # each line that matters has one of them

# An executor turns its panic into the error of the statement. The loop of the connection recovers all others.
_FAILED: Final = "command dispatched failed"
_MESSAGE: Final = re.compile(rf'(?:\.go:\d+\] \[|"message":)"({_FAILED}|connection running loop panic)"')
_ERROR: Final = re.compile(r'(?:\[err=|,"err":)"((?:[^"\\]|\\.)*)')
_OF_PANIC: Final = re.compile(
    r"runtime error: |interface conversion: |assignment to entry in nil map"
    r"|(?:\[ddl:-?\d+\])?(?:panic in handling DDL|Reorg worker panic)"
)
# TiDB also panics on purpose, to end a statement that is killed or needs too much memory.
_ON_PURPOSE: Final = re.compile(r"\[\w+:\d+\]|Out Of .{0,30}(?:Quota|Limit)")
_PLACE: Final = re.compile(r"\\t(?![^\\]*runtime/\w+\.go)([^\\]+\.go:\d+)")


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
    """If this log line reports a statement's panic, return its error and source location. Otherwise return nothing."""
    message, found = _MESSAGE.search(line), _ERROR.search(line)
    if not message or not found:
        return ""
    error = found[1].partition("\\n")[0]
    if not _OF_PANIC.match(error) and (message[1] == _FAILED or _ON_PURPOSE.search(error)):
        return ""
    # Each function that passes a panic on adds frames above those of its origin.
    _, has_stack, frames = line.rpartition("\\nruntime.gopanic")
    place = _PLACE.search(frames) if has_stack else None
    return printable(error, 200) + (f" at {printable(place[1], 200)}" if place else "")


def _anomaly(equal: list[LoggedLine]) -> Anomaly:
    node, time, panic = equal[0]
    again = f", and in {count(len(equal) - 1, 'later one')}" if equal[1:] else ""
    text = f"{PANIC}: the server {node} recovered from a panic in a statement at {instant(time)}{again}: {panic}"
    return Anomaly(PANIC, [], text, start_ns=time, end_ns=time, facts=Facts.of_crash(node, panic))
