"""The table of planted bugs: what found each of them, and how little is needed for it."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import median

import msgspec

from quorumquake.harness.core.text import count, listed
from quorumquake.harness.history.run_folder import write_whole
from quorumquake.reports.console import code_cell, table_row, text_cell

_HEAD = """\
| bug | what is wrong | seen in | found by | anomaly | runs | CPU | shortest run |
|---|---|---|---|---|---|---|---|
"""


class PlantedBugRow(msgspec.Struct):
    """A planted bug.

    Attributes:
        name: the value of ``--bug``.
        seen_in: the public issue.
        command: the run that found it.
        anomaly: the expected anomaly that was found; empty if there was none.
        runs: how many runs it took.
        cpu_s: how much CPU time these runs took.
        sound: whether the same run without the bug has no anomaly.
        faults: the kinds of the faults in the shortest run.
        operations: how many operations the shortest run has; None if the workload draws them.
    """

    name: str
    summary: str
    seen_in: str
    command: str
    anomaly: str = ""
    runs: int = 0
    cpu_s: float = 0.0
    sound: bool = True
    faults: list[str] = []
    operations: int | None = None

    def headline(self) -> str:
        """Return the result in one line."""
        if not self.anomaly:
            return f"{self.name}: not found in {count(self.runs, 'run')}"
        if not self.sound:
            return f"{self.name}: FALSE ALARM, the same run has an anomaly without the bug, too"
        return f"{self.name}: {self.anomaly} in run {self.runs}, after {self.cpu_s:.0f} s of CPU; {self.shortest()}"

    def shortest(self) -> str:
        """Describe the shortest run that shows the bug: its faults by kind, and its number of operations."""
        faults = {kind: self.faults.count(kind) for kind in self.faults}
        words = listed([count(number, kind, kind) for kind, number in faults.items()]) or "no fault"
        return words if self.operations is None else f"{words}, {count(self.operations, 'operation')}"

    def markdown(self) -> str:
        """Return this planted bug as a Markdown table row: what it is, and how and at what cost it was found."""
        cells = (
            code_cell(self.name),
            text_cell(self.summary),
            text_cell(self.seen_in),
            code_cell(self.command),
            code_cell(self.anomaly) if self.anomaly else "not found",
            str(self.runs),
            f"{self.cpu_s:.0f} s",
            text_cell(self.shortest()) if self.anomaly else "",
        )
        return table_row(cells) + "\n"


def selftest_text(rows: Sequence[PlantedBugRow]) -> str:
    """Return how many bugs were found, and each that was not."""
    found = [row for row in rows if row.anomaly]
    lines = [f"{len(found)} of {count(len(rows), 'planted bug')} found"]
    if found:
        times = [row.cpu_s for row in found]
        lines[0] += f"; CPU time until then: median {median(times):.0f} s, longest {max(times):.0f} s"
    return "\n".join([*lines, *(row.headline() for row in rows if not row.anomaly or not row.sound)])


def write_table(path: Path, rows: Mapping[str, PlantedBugRow], order: Sequence[str]) -> None:
    """Update the table of planted bugs at the end of a Markdown file with ``rows``, which is keyed by bug name.

    The table lists the bugs in ``order``, and drops all others.
    """
    text = path.read_text(encoding="utf-8") if path.is_file() else ""
    before, _, table = text.partition(_HEAD)
    lines = {match[1]: match[0] for match in re.finditer(r"^\| `([^`]+)` \|.*\n", table, re.MULTILINE)}
    lines |= {name: row.markdown() for name, row in rows.items()}
    write_whole(path, (before + _HEAD + "".join(lines[name] for name in order if name in lines)).encode())
