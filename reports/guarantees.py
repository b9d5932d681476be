"""The table of promises: on the terminal while they are tested, and as a page."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec
from rich.table import Table
from rich.text import Text

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count, printable, upper_first
from quorumquake.reports.html import render_page
from quorumquake.reports.progress import LiveDisplay

WAITING: Final = "testing"
_REASON: Final = 300  # characters of a reason in a table
NOT_APPLICABLE: Final = "not applicable"
NOT_TESTED: Final = "not tested"  # the fault of which the promise speaks did not happen
_WITHOUT_FAULTS: Final = ", without faults"
_STYLES: Final = {
    "holds": "green",
    "broken": "bold red",
    "unknown": "yellow",
    NOT_TESTED: "yellow",
    NOT_APPLICABLE: "dim",
    WAITING: "dim",
}


class GuaranteeRow(msgspec.Struct):
    """A promise and what the tests have shown.

    Attributes:
        name: for ``--only``.
        attempt: what clients did, besides the faults.
        broken: what would break the promise.
        verdict: ``holds``, ``broken``, ``unknown``, ``not tested``, ``not applicable`` or ``testing``.
        reason: the reason for the verdict, in a sentence or two.
        faults: how many faults of each kind were verified.
        runs: the run folders, relative to the folder of the page.
        known: the bug reports that explain accepted anomalies.
        fault_words: the faults in words, with those that the workload caused itself; empty if there were none.
        assumed: what the valid runs assume or leave unchecked.
    """

    name: str
    promise: str
    attempt: str
    broken: str
    verdict: str = WAITING
    reason: str = ""
    faults: dict[str, int] = {}
    runs: list[str] = []
    known: str = ""
    fault_words: str = ""
    assumed: list[str] = []

    @property
    def shown_verdict(self) -> str:
        """The verdict for the table, with a remark if the promise held without any fault."""
        return self.verdict + (_WITHOUT_FAULTS if self.verdict == "holds" and not self.fault_words else "")

    @property
    def shown_reason(self) -> str:
        """The reason for the table. For a promise that holds or is still tested, the caveats take its place."""
        if self.verdict not in ("holds", WAITING):
            return printable(self.reason, _REASON)
        calm = "The cluster itself had no faults." if self.fault_words and not self.faults else ""
        known = f"Apart from what is known: {self.known}." if self.known else ""
        assumed = (f"{upper_first(printable(phrase, _REASON))}." for phrase in self.assumed)
        return " ".join(filter(None, (calm, *assumed, known)))

    @property
    def shown_faults(self) -> str:
        """The faults in words, or that there were none."""
        return self.fault_words or ("nothing" if self.verdict == NOT_APPLICABLE else "no faults")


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
    code = ExitCode.ANOMALY if "broken" in verdicts else ExitCode.VALID if verdicts == {"holds"} else ExitCode.UNKNOWN
    return render_page("guarantees", headline(rows), code, rows=rows, seed=seed, options=options, facts=facts)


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
        text += f", {calm} without faults" if calm < len(held) else _WITHOUT_FAULTS
    untested = verdicts.count(NOT_TESTED)
    return f"{text}; {untested} {NOT_TESTED}" if untested else text
