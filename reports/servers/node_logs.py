"""Finds the lines that nodes logged around a fault or an anomaly.

Logs may have hundreds of megabytes and any content. A binary search over the bytes finds a time, and only a bounded
part around it is read. Each line begins with the time at which it was logged (RFC 3339); a line without one continues
the line before it. Where times run backwards, lines may be missed.
"""

import datetime as dt
import os
import re
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import BinaryIO, Final
from urllib.parse import quote

import msgspec

from quorumquake.harness.core.input_limits import open_regular
from quorumquake.harness.core.text import instant, period, printable
from quorumquake.harness.core.time import SECOND, merge_spans
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.run_folder import RunFolder, read_if_sound
from quorumquake.reports.words.operations import OpView

AROUND_NS: Final = SECOND  # before and after a moment
LINES: Final = 20  # of one node, around one moment
_TEXT: Final = 320  # characters of a line
SEARCHED_TEXT: Final = 2 * _TEXT  # characters of a line that a search has found
_NODES: Final = 40
_SIDE: Final = 256 << 10  # bytes that are read before and after a moment
_JUNK: Final = 256 << 10  # bytes without any time, after which a file does not count as a log
_SEARCHED: Final = 8 << 20  # bytes of one log in which words are searched
_MATCHES: Final = 1_000  # lines of one log for one word
_CHARACTERS: Final = 1_000_000  # of all lines in the text of a report; the timeline has its own
_WINDOWS: Final = 4  # around the operations of one anomaly
_LONGEST_NS: Final = 10 * SECOND  # of a longer operation, only the start gets log lines

_TIME: Final = re.compile(rb"(\d{4}-\d\d-\d\d[Tt]\d\d:\d\d:\d\d)(?:\.(\d{1,9})\d*)?([Zz]|[+-]\d\d:\d\d)(?: |\r?\n|\Z)")


class LogLine(msgspec.Struct, frozen=True):
    """A line of a log. ``time`` is in ns since the start of the run, and ``text`` lacks the timestamp."""

    time: int
    text: str


class NodeLines(msgspec.Struct, frozen=True):
    """Lines of one node around a moment; ``more`` says whether some were left out."""

    node: str
    lines: list[LogLine]
    more: bool


class _Origin(msgspec.Struct):
    epoch_ns: int


class NodeLogs:
    """The logs in a run folder."""

    def __init__(self, files: dict[str, Path], epoch_ns: int) -> None:
        """Take the logs by node, and the start of the run in ns since 1970."""
        self._files = files
        self._epoch_ns = epoch_ns

    @staticmethod
    def open(folder: RunFolder) -> NodeLogs | None:
        """Find the logs; None if there are none, or if the start of the run is not known."""
        if (origin := read_if_sound(folder.origin, _Origin)) is None:
            return None
        paths = sorted(folder.logs.glob("*.log"))
        # The folder may come from someone else: a link must not pull other files of this machine into the report.
        files = {path.stem: path for path in paths if path.is_file() and not path.is_symlink()}
        return NodeLogs(dict(list(files.items())[:_NODES]), origin.epoch_ns) if files else None

    @property
    def nodes(self) -> list[str]:
        """The nodes that have a log."""
        return list(self._files)

    def all_with(self, node: str, words: Collection[bytes]) -> Iterator[tuple[int, str]]:
        """Read a node's whole log, and yield the time and the text of each line with a word. Raises OSError."""
        with open_regular(self._files[node]) as file:
            lines = iter(lambda: file.readline(_SIDE), b"")
            for time, text in (_split(line) for line in lines if any(word in line for word in words)):
                if time is not None:
                    yield time - self._epoch_ns, text

    def links(self, page: Path) -> dict[str, str]:
        """Return the address of each node's log, for the page with this path."""
        paths = {node: os.path.relpath(path, page.parent) for node, path in self._files.items()}
        return {node: f"./{quote(os.fsencode(path))}" for node, path in paths.items()}

    def around(self, begin: int, moment: int, end: int, limit: int = LINES) -> list[NodeLines]:
        """Return the lines of each node from ``begin`` to ``end``, in ns since the start of the run.

        If there are more than ``limit``, keep the lines closest to ``moment``, and prefer later to earlier ones.
        """
        found: list[NodeLines] = []
        begin, moment, end = (time + self._epoch_ns for time in (begin, moment, end))
        for node, path in list(self._files.items()):
            try:
                with open_regular(path) as file:
                    lines, more = _around(file, begin, moment, end, limit)
            except OSError, _NoLogError:
                del self._files[node]
                continue
            if lines:
                safe = [LogLine(time - self._epoch_ns, printable(text.rstrip(), _TEXT)) for time, text in lines]
                found.append(NodeLines(node, safe, more))
        return found

    def search(self, words: Collection[str], until: int, length: int = SEARCHED_TEXT) -> list[NodeLines]:
        """Return each node's last lines that have one of the words, up to a time in ns since the start of the run.

        The lines are cut to ``length`` characters.
        """
        found: list[NodeLines] = []
        for node, path in self._files.items():
            try:
                with open_regular(path) as file:
                    stop = _first_at(file, until + self._epoch_ns)
                    start = file.seek(max(stop - _SEARCHED, 0))
                    content = file.read(stop - start)
            except OSError, _NoLogError:
                continue
            timed = [(time, text) for time, text in map(_split, _lines_with(content, words)) if time is not None]
            lines = [LogLine(time - self._epoch_ns, printable(text.rstrip(), length)) for time, text in timed]
            found.append(NodeLines(node, lines, more=start > 0))
        return found


def _lines_with(content: bytes, words: Collection[str]) -> list[bytes]:
    """Return the last lines with each of the words, in their order in ``content``."""
    found: dict[int, bytes] = {}
    for word in words:
        start = len(content)
        for _ in range(_MATCHES):
            if (place := content.rfind(word.encode(), 0, start)) < 0:
                break
            start = content.rfind(b"\n", 0, place) + 1
            end = content.find(b"\n", place)
            found[start] = content[start : end if end >= 0 else None]
    return [found[start] for start in sorted(found)]


class _NoLogError(Exception):
    """The file has no times, so it is no log."""


def _around(file: BinaryIO, begin: int, moment: int, end: int, limit: int) -> tuple[list[tuple[int, str]], bool]:
    """Return at most ``limit`` log lines from ``begin`` to ``end``, nearest to ``moment``, with their times.

    The second result says whether lines were left out. All times are in ns since 1970.
    """
    start = _first_at(file, begin)
    middle = _first_at(file, moment)
    cut = middle - start > _SIDE
    if cut:
        start, *_ = _next(file, middle - _SIDE) or (middle,)
    before = _lines(file, start, middle, moment)
    after = _lines(file, middle, middle + _SIDE, end)
    early = min(len(before), max(limit * 2 // 5, limit - len(after)))
    chosen = [*before[len(before) - early :], *after[: limit - early]]
    return chosen, cut or len(chosen) < len(before) + len(after)


def _first_at(file: BinaryIO, time: int) -> int:
    """Return the byte offset of the first line logged at ``time`` (ns since 1970) or later, else the file's size."""
    low, high = 0, file.seek(0, 2)  # lines that begin before ``low`` are earlier, those from ``high`` on are not
    size = high
    while low < high:
        middle = (low + high) // 2
        found = _next(file, middle)
        if found is not None and found[1] < time:
            low = found[2]
        else:
            high = middle
    found = _next(file, low)
    return size if found is None else found[0]


def _next(file: BinaryIO, place: int) -> tuple[int, int, int] | None:
    """Find the first timestamped log line from the byte offset ``place`` on; None at the end of the file.

    Return its start offset, its time in ns since 1970, and its end offset.
    """
    file.seek(max(place - 1, 0))
    if place:
        file.readline(_JUNK)  # the rest of the line before
    begin = file.tell()
    while line := file.readline(_JUNK):
        time, _ = _split(line)
        if time is not None:
            return begin, time, begin + len(line)
        if (begin := begin + len(line)) > place + _JUNK:
            raise _NoLogError
    return None


def _lines(file: BinaryIO, start: int, stop: int, until: int) -> list[tuple[int, str]]:
    """Return (time, text) of the log lines between the byte offsets ``start`` and ``stop``, up to the time ``until``.

    Times are in ns since 1970. A line without a timestamp gets the time of the previous line.
    """
    file.seek(start)
    found: list[tuple[int, str]] = []
    logged: int | None = None
    while start < stop and (line := file.readline(_JUNK)):
        time, text = _split(line)
        logged = logged if time is None else time
        if logged is not None and logged > until:
            break
        if logged is not None:
            found.append((logged, text))
        start += len(line)
    return found


def _split(line: bytes) -> tuple[int | None, str]:
    """Split a line into its time, in ns since 1970, and the rest; the time is None if there is none."""
    match = _TIME.match(line)
    if match is None:
        return None, line.decode(errors="replace")
    try:
        seconds = int(dt.datetime.fromisoformat((match[1] + match[3]).decode().upper()).timestamp())
    except ValueError:
        return None, line.decode(errors="replace")
    return seconds * SECOND + int((match[2] or b"").ljust(9, b"0")), line[match.end() :].decode(errors="replace")


class LogWindow(msgspec.Struct, frozen=True):
    """The lines of all nodes around one moment, or around several that are close together."""

    title: str
    nodes: list[NodeLines]


class LogWindows:
    """Chooses the lines for a report, within a limit for the whole report. ``full`` says whether it was reached."""

    def __init__(self, logs: NodeLogs | None) -> None:
        self._logs = logs
        self._left = _CHARACTERS
        self.full = False

    def of_fault(self, fault: InjectedFault) -> list[LogWindow]:
        """Return the lines around the start and the end of a fault, beginning with the targets' logs."""
        begin, end = fault.start_ns, fault.end_ns
        if not fault.lasting or not fault.healed:
            spans = [(begin, begin, f"around {instant(begin)}")]
        elif end - begin <= 2 * AROUND_NS:
            spans = [(begin, end, f"around {period(begin, end)}: injected and removed")]
        else:
            spans = [
                (begin, begin, f"around {instant(begin)}: injected"),
                (end, end, f"around {instant(end)}: removed"),
            ]
        return [window for span in spans if (window := self._window(*span, first=fault.targets))]

    def of_operations(self, ops: Sequence[OpView]) -> list[LogWindow]:
        """Return the lines around operations, one window for those that are close together."""
        times = ((op.begin_ns, min(op.end_ns or op.begin_ns, op.begin_ns + _LONGEST_NS)) for op in ops)
        spans = merge_spans(times, gap=2 * AROUND_NS)
        titles = [(begin, end, period(begin, end)) for begin, end in spans[:_WINDOWS]]
        return [window for span in titles if (window := self._window(*span, first=()))]

    def _window(self, begin: int, end: int, title: str, first: Sequence[str]) -> LogWindow | None:
        if self._logs is None:
            return None
        if self._left <= 0:
            self.full = True
            return None
        nodes = self._logs.around(begin - AROUND_NS, begin, end + AROUND_NS)
        self._left -= sum(len(line.text) + 20 for node in nodes for line in node.lines)
        return LogWindow(title, sorted(nodes, key=lambda node: node.node not in first)) if nodes else None
