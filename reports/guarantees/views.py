"""The table of promises: on the terminal while they are tested, and as a page."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from rich.table import Table
from rich.text import Text

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count
from quorumquake.reports.guarantees.result import (
    NOT_APPLICABLE,
    NOT_TESTED,
    WAITING,
    WITHOUT_FAULTS,
    GuaranteeRow,
)
from quorumquake.reports.pages.render import render_page
from quorumquake.reports.terminal.progress import LiveDisplay

_STYLES: Final = {
    "holds": "green",
    "broken": "bold red",
    "unknown": "yellow",
    NOT_TESTED: "yellow",
    NOT_APPLICABLE: "dim",
    WAITING: "dim",
}


class LiveTable(LiveDisplay):
    """Shows the table on standard error. Where that is no terminal, each promise gets a line when it is decided."""

    def __init__(self, rows: Iterable[GuaranteeRow]) -> None:
        super().__init__(stays=True)
        self._rows = list(rows)
        self._said: dict[str, str] = {}  # the verdict of each promise that has its line

    def update(self, row: GuaranteeRow) -> None:
        """Show a guarantee's changed row: redraw the table on a terminal, or print a line if the verdict is new."""
        is_said = row.verdict == self._said.get(row.name, WAITING)
        self._said[row.name] = row.verdict
        verdict = (
            row.verdict.ljust(len(NOT_APPLICABLE)) if row.shown_verdict == row.verdict else f"{row.shown_verdict}:"
        )
        line = f"{verdict} {row.promise} {row.shown_reason}"
        self._show("" if is_said else line.rstrip())

    def _table(self) -> Table:
        table = Table("", "promise, and what tried to break it", box=None, padding=(0, 2, 0, 0))
        for row in self._rows:
            lines = [Text(row.promise)]
            if row.shown_reason:
                lines.append(Text(row.shown_reason))
            if row.verdict not in (WAITING, NOT_APPLICABLE):
                lines.append(Text(row.shown_faults, "dim"))
            table.add_row(Text(row.shown_verdict, _STYLES[row.verdict]), Text("\n").join([*lines, Text()]))
        return table


def render_guarantees(
    rows: Sequence[GuaranteeRow], seed: int, options: Mapping[str, Any], facts: Mapping[str, str]
) -> str:
    """Return the table as an HTML page. ``options`` are those that the user chose; for ``facts`` see ``run_facts``."""
    verdicts = {row.verdict for row in rows} - {NOT_APPLICABLE}
    if "broken" in verdicts:
        code = ExitCode.ANOMALY
    elif verdicts == {"holds"}:
        code = ExitCode.VALID
    else:
        code = ExitCode.UNKNOWN
    return render_page("guarantees/page", headline(rows), code, rows=rows, seed=seed, options=options, facts=facts)


def headline(rows: Sequence[GuaranteeRow]) -> str:
    """Return a headline for the tested guarantees: the first broken one, or else how many hold."""
    if broken := [row for row in rows if row.verdict == "broken"]:
        more = f" (and {count(len(broken) - 1, 'more promise')})" if broken[1:] else ""
        return f"Broken: {broken[0].promise.removesuffix('.')}{more}"
    verdicts = [row.verdict for row in rows if row.verdict != NOT_APPLICABLE]
    if not verdicts:
        return "No promise is applicable"
    held = [row for row in rows if row.verdict == "holds"]
    if len(held) == len(verdicts):
        text = "All promises hold" if held[1:] else "The promise holds"
    else:
        text = f"{len(held)} of {count(len(verdicts), 'promise')} {'holds' if len(held) == 1 else 'hold'}"
    if calm := sum(not row.faults for row in held):
        text += f", {calm} without faults" if calm < len(held) else WITHOUT_FAULTS
    untested = verdicts.count(NOT_TESTED)
    return f"{text}; {untested} {NOT_TESTED}" if untested else text
