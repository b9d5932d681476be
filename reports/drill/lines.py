"""The lines of a drill's table in words, for its document, a lab's table and the live page."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final

from quorumquake.harness.core.grouping import group_by
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.records.drill.table import BASELINE, Row, Service, title_among
from quorumquake.reports.document.model import Mark
from quorumquake.reports.drill.columns import COLUMNS
from quorumquake.reports.drill.figures import NO_FAILOVER, UNKNOWN, forced_words
from quorumquake.reports.drill.result import FailureSummary, Repeat, Summary
from quorumquake.reports.drill.summary import median_text, range_text, rows_of, summarise_rows, summary_of

NOT_RUN: Final = "not run"
_NUMBER: Final = re.compile(r"\d[\d.,]*")


@dataclass(frozen=True)
class Cell:
    """A figure in words.

    Attributes:
        part: the money of the lost transfers, or how many of those in doubt were committed.
        spread: the range over the repeats.
        note: that some runs lack this figure, or that the faults forced it.
        no_failover: that service did not return, in words.
    """

    text: str = ""
    part: str = ""
    spread: str = ""
    note: str = ""
    no_failover: str = ""
    mark: Mark = ""

    @property
    def with_part(self) -> str:
        """The figure, with its part in brackets."""
        return f"{self.text} ({self.part})" if self.part else self.text


@dataclass(frozen=True)
class Line:
    """A failure, or the baseline.

    Attributes:
        cells: by the keys of ``COLUMNS``; empty if no repeat has measured the failure.
        state: ``not run`` or ``unknown``, with ``why``; empty if every repeat has measured the failure.
        rows: its row in each repeat.
    """

    name: str
    title: str
    cells: dict[str, Cell]
    state: str = ""
    why: str = ""
    rows: list[Row] = field(default_factory=list[Row])

    @property
    def remarks(self) -> list[str]:
        """The remarks of all repeats. Of remarks that differ only in their numbers, only the first is kept."""
        runs = len(self.rows)
        remarks = [remark for row in self.rows for remark in row.remarks]
        if runs == 1:
            return remarks
        return [
            texts[0] if texts == texts[:1] * runs else f"{texts[0]} (From one run; {len(texts)} of {runs} had this.)"
            for texts in _alike(remarks)
        ]


def lines_of(repeats: Sequence[Repeat], failures: Sequence[FailureSummary]) -> list[Line]:
    """Return the baseline and a line for each failure; nothing without failures."""
    if not failures:
        return []
    baseline = baseline_line([repeat.table and repeat.table.baseline for repeat in repeats])
    return [baseline, *(_line(failure, rows_of(repeats, failure.failure)) for failure in failures)]


def line_of(row: Row) -> Line:
    """Return the line of a failure that came once."""
    return _line(summarise_rows([row]), [row])


def measured_runs(lines: Sequence[Line]) -> str:
    """Say from how many runs the medians come: ``8 runs`` or, if the failures differ in that, ``6 to 8 runs``."""
    runs = [sum(row.state == "measured" for row in line.rows) for line in lines if line.rows and line.cells]
    return f"{_span(runs)} runs" if max(runs, default=0) > 1 else count(max(runs, default=0), "run")


def baseline_line(baselines: Sequence[Service | None]) -> Line:
    """Return the line with the median and the range of these baselines."""
    rows = [Row(BASELINE, "measured", service=baseline) for baseline in baselines]
    cells = {name: _cell(name, summary_of(rows, name), rows) for name, column in COLUMNS.items() if column.has_baseline}
    return Line(BASELINE, "No failure (baseline)", dict.fromkeys(COLUMNS, Cell()) | cells)


def _line(failure: FailureSummary, rows: list[Row]) -> Line:
    state = {"measured": "", "skipped": NOT_RUN, "unknown": UNKNOWN}[failure.state]
    measured = [row for row in rows if row.state == "measured"]
    cells: dict[str, Cell] = {}
    if measured:
        cells = {column: _cell(column, failure.columns.get(column), measured) for column in COLUMNS}
        cells["lost"] = _lost(measured)
        if len(rows) == 1 and (doubt := rows[0].in_doubt) and doubt.count:
            committed = rows[0].committed
            cells["in-doubt"] = Cell(f"{doubt.count:,}", f"{committed.count:,}" if committed else UNKNOWN)
    return Line(failure.failure, title_among(rows), cells, state, failure.why, rows)


def _cell(column: str, summary: Summary | None, rows: Sequence[Row]) -> Cell:
    if summary is None:
        return Cell(UNKNOWN, mark="unsure")
    runs = len(rows)
    no_failover = "; ".join(
        words if runs == 1 else f"{words} in {summary.states[state]} of {runs} runs"
        for state, words in NO_FAILOVER.items()
        if summary.states.get(state)
    )
    lacking = f"unknown in {runs - summary.count} of {runs} runs" if summary.count < runs else ""
    note = "; ".join(filter(None, (lacking, forced_words([COLUMNS[column].outage(row) for row in rows]))))
    text, spread = median_text(column, summary), range_text(column, summary)
    return Cell(text, spread=spread, note=note, no_failover=no_failover, mark="bad" if no_failover else "")


def _lost(rows: Sequence[Row]) -> Cell:
    """Add up the losses of all runs, because a median would hide a rare one. Show 0 only if all runs prove it."""
    known, runs = [row.lost for row in rows if row.lost], len(rows)
    number, money = sum(loss.count for loss in known), sum(loss.money for loss in known)
    note = f"unknown in {runs - len(known)} of {runs} runs" if 0 < len(known) < runs else ""
    if number:
        return Cell(f"{number:,}", f"{money:,}", note=note, mark="bad")
    return Cell("0") if len(known) == runs else Cell(UNKNOWN, mark="unsure")


def _alike(texts: Iterable[str]) -> list[list[str]]:
    return list(group_by(texts, lambda text: _NUMBER.sub("", text)).values())


def brief_remarks(lines: Sequence[Line]) -> list[str]:
    """Return each kind of remark for the first failure that has it, and name the others. The most common is first."""
    groups: dict[str, dict[str, str]] = {}
    for line in lines:
        for remark in (remark for row in line.rows for remark in row.remarks):
            groups.setdefault(_NUMBER.sub("", remark), {}).setdefault(line.name, remark)
    found: list[str] = []
    for group in sorted(groups.values(), key=len, reverse=True):
        first, *others = group
        more = listed(others) if len(others) < 3 else count(len(others), "more failure")
        found.append(f"{first}: {group[first]}" + (f" Likewise {more}." if others else ""))
    return found


def general_remarks(repeats: Sequence[Repeat], notes: Sequence[str] = ()) -> list[str]:
    """Return the sentences that qualify the whole table, each once."""
    remarks = [remark for repeat in repeats if repeat.table for remark in repeat.table.remarks]
    return list(dict.fromkeys([*notes, *remarks, *(warning for repeat in repeats for warning in repeat.warnings)]))


def load_words(repeats: Sequence[Repeat]) -> dict[str, str]:
    """Describe the ``load`` and the ``regions`` of the runs, as far as they are known."""
    tables = [repeat.table for repeat in repeats if repeat.table]
    if not tables:
        return {}
    rates = listed([f"{rate:,g}" for rate in sorted({table.payments for table in tables})])
    accounts = max(table.accounts for table in tables)
    words = {"load": f"{rates} payments a second" + (f" between {count(accounts, 'account')}" if accounts else "")}
    if regions := [table.regions for table in tables if table.regions]:
        total = [table.all_regions for table in tables if table.all_regions]
        words["regions"] = f"{_span(regions)} with accounts" + (f", of {_span(total)}" if total else "")
    return words


def _span(numbers: Sequence[int]) -> str:
    return " to ".join(f"{number:,}" for number in sorted({min(numbers), max(numbers)}))
