"""The table of planted bugs: what found each of them, and how little is needed for it."""

import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import median

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count
from quorumquake.harness.history.run_folder import write_whole
from quorumquake.reports.document.model import Document, Fact, Note
from quorumquake.reports.selftest.result import PlantedBugRow
from quorumquake.reports.terminal.console import code_cell, table_row, text_cell

_HEAD = """\
| bug | what is wrong | seen in | found by | anomaly | runs | CPU | shortest run |
|---|---|---|---|---|---|---|---|
"""


def _markdown(row: PlantedBugRow) -> str:
    """Return a planted bug as a Markdown table row: what it is, and how and at what cost it was found."""
    cells = (
        code_cell(row.name),
        text_cell(row.summary),
        text_cell(row.seen_in),
        code_cell(row.command),
        code_cell(row.anomaly) if row.anomaly else "not found",
        str(row.runs),
        f"{row.cpu_s:.0f} s",
        text_cell(row.shortest()) if row.anomaly else "",
    )
    return table_row(cells) + "\n"


def selftest_document(rows: Sequence[PlantedBugRow], code: ExitCode) -> Document:
    """Return how many bugs were found, and each that was not."""
    times = [row.cpu_s for row in rows if row.anomaly]
    blocks = [
        *(Note("missed" if row.sound else "wrong", row.headline()) for row in rows if not row.anomaly or not row.sound),
        Fact("CPU time", f"median {median(times):.0f} s, longest {max(times):.0f} s for a bug" if times else ""),
    ]
    return Document(f"{len(times)} of {count(len(rows), 'planted bug')} found on a simulated cluster", code, blocks)


def write_table(path: Path, rows: Mapping[str, PlantedBugRow], order: Sequence[str]) -> None:
    """Update the table of planted bugs at the end of a Markdown file with ``rows``, which is keyed by bug name.

    The table lists the bugs in ``order``, and drops all others.
    """
    text = path.read_text(encoding="utf-8") if path.is_file() else ""
    before, _, table = text.partition(_HEAD)
    lines = {match[1]: match[0] for match in re.finditer(r"^\| `([^`]+)` \|.*\n", table, re.MULTILINE)}
    lines |= {name: _markdown(row) for name, row in rows.items()}
    write_whole(path, (before + _HEAD + "".join(lines[name] for name in order if name in lines)).encode())
