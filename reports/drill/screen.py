"""The table of a drill on the terminal: about one screen of 80 columns."""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count, listed, printable
from quorumquake.reports.drill.gist import NO_LOSS, loss_sentence, outage_sentence
from quorumquake.reports.drill.layout import WIDTH, add_entry, add_headline, aligned
from quorumquake.reports.drill.lines import (
    NO_FAILOVER,
    NOT_RUN,
    Cell,
    Line,
    brief_remarks,
    forced_words,
    general_remarks,
    lines_of,
    load_words,
    measured_runs,
)
from quorumquake.reports.drill.reconciliation import RECONCILIATION
from quorumquake.reports.drill.result import COLUMNS, DrillResult
from quorumquake.reports.terminal.first_screen import fit
from quorumquake.reports.terminal.text_page import Page
from quorumquake.reports.words.run_facts import label_words

SIMULATION: Final = "These seconds are those of a simulation, and say nothing about a real TiKV."
_HEADS: Final = (
    ("", "", "in", "writes", "reads", "", "slow", "whole", "failed"),
    ("failure", "lost", "doubt", "down", "down", "failed", "(p99)", "again", "after"),
)
_REMARKS: Final = 5  # the page has all
_NAME: Final = 20  # characters


def drill_screen(result: DrillResult) -> str:
    """Return the verdict, the table and whatever qualifies it, without a final line feed."""
    lines = lines_of(result.repeats, result.rows)
    page = Page()
    add_headline(page, result.headline, result.code)
    loss = loss_sentence(result.repeats)
    is_in_headline = result.code == ExitCode.VALID and loss == NO_LOSS
    for text in fit(outage_sentence(lines) if is_in_headline else f"{loss} {outage_sentence(lines)}", WIDTH, 4):
        page.line(text)
    if result.is_simulated:
        page.line(SIMULATION, "yellow")
    page.blank()
    if lines:
        add_table(page, lines, len(result.repeats))
        page.blank()
    _add_verdicts(page, result)
    _add_remarks(page, result, lines)
    if label := label_words(result.facts):
        add_entry(page, "name" if "name" in result.facts else "note", label)
    add_entry(page, "tested", "; ".join(filter(None, (result.tested, load_words(result.repeats).get("load")))))
    for aftermath in (row.aftermath for line in lines for row in line.rows[:1] if row.lost and row.lost.count):
        if aftermath:
            page.verbatim("losses", str(Path(result.folder, aftermath.folder, RECONCILIATION)))
    page.verbatim("page", result.page)
    return page.text().rstrip("\n")


def add_table(page: Page, lines: Sequence[Line], runs: int) -> None:
    """Add the table of so many runs, and its legend."""
    names = [printable(line.name, _NAME) + ("*" if line.remarks else "") for line in lines]
    texts = aligned(_table_rows(names, lines), least_gap=2)  # figures have spaces in them
    has_names_above = max(map(len, texts)) > WIDTH
    if has_names_above:
        texts = aligned(_table_rows([""] * len(lines), lines))
    for text in texts[:2]:
        page.line(text, "dim")
    margin = max(map(len, names)) + 2
    before = ""
    for name, line, figures, ranges in zip(names, lines, texts[2::2], texts[3::2], strict=True):
        reason = _reason(line)
        is_repeated = reason == before and not line.cells
        words = fit(f"{line.state}: as above" if is_repeated else reason, WIDTH - margin, 2) if reason else []
        before = reason
        if line.cells and has_names_above:
            page.line(name)
        if line.cells:
            page.line(figures, "red" if line.cells["lost"].tone == "bad" else "")
        if ranges:
            page.line(ranges, "dim")
        for number, text in enumerate(words):
            start = "" if number or line.cells else name
            page.line(start.ljust(margin) + text, "dim" if line.state == NOT_RUN else "yellow")
    for text in fit(" ".join(legend(lines, runs)), WIDTH, 5):
        page.line(text, "dim")


def _table_rows(names: Sequence[str], lines: Sequence[Line]) -> list[Sequence[str]]:
    """Return the two rows of the head, and then the figures and the ranges of each line."""
    rows: list[Sequence[str]] = list(_HEADS)
    for name, line in zip(names, lines, strict=True):
        cells = list(line.cells.values()) or [Cell()] * len(COLUMNS)
        rows.append([name, *(cell.with_part for cell in cells)])
        rows.append(["", *(cell.spread for cell in cells)])
    return rows


def _reason(line: Line) -> str:
    """Say why a line lacks figures, in all runs or in some."""
    if line.state:
        return line.why if line.cells else f"{line.state}: {line.why}"
    lacking = [COLUMNS[name].title for name, cell in line.cells.items() if cell.is_partial]
    rows = [row for row in line.rows if row.state == "measured"]
    forced = forced_words([row.down for row in rows]) or forced_words([row.reads_down for row in rows])
    phrases = [f"unknown in some runs: {listed(lacking)}" if lacking else "", forced and f"down: {forced}"]
    return "; ".join(filter(None, phrases))


def legend(lines: Sequence[Line], runs: int, ranges: str = "below") -> Iterator[str]:
    """Explain the signs that the table has, and where its ``ranges`` are."""
    if runs > 1:
        yield f"Medians of {measured_runs(lines)}, with ranges {ranges}; lost is their sum."
    for column, words in (("lost", "Lost: payments (money)."), ("in-doubt", "In doubt: payments (committed).")):
        if any(line.cells[column].part for line in lines if line.cells):
            yield words
    measured = [row for line in lines for row in line.rows if row.state == "measured"]
    downs = [down for row in measured for down in (row.down, row.reads_down) if down]
    if any(down.state in NO_FAILOVER for down in downs):
        yield f"{'> or +' if runs > 1 else '>'} under down: not back while the fault lasted."


def _add_verdicts(page: Page, result: DrillResult) -> None:
    """Add the first run that is not valid, and the limits."""
    if bad := [repeat for repeat in result.repeats if repeat.verdict != "valid"]:
        worst = next((repeat for repeat in bad if repeat.verdict == "anomaly"), bad[0])
        seed = f"seed {worst.seed}: " if result.repeats[1:] else ""
        add_entry(page, "not valid", seed + (worst.summary or worst.headline), 4)
    for limit in result.limits:
        add_entry(page, "limit", limit.sentence)


def _add_remarks(page: Page, result: DrillResult, lines: Sequence[Line]) -> None:
    remarks = [("note", text) for text in general_remarks(result.repeats, result.notes)]
    remarks += [("* note", text) for text in brief_remarks(lines)]
    for name, text in remarks[:_REMARKS]:
        add_entry(page, name, text)
    if remarks[_REMARKS:]:
        add_entry(page, "", f"The page has {count(len(remarks) - _REMARKS, 'more note')}.")
