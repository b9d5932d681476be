"""Takes the figures of a drill from the tables of its repeats, and sums them up."""

from collections import Counter
from collections.abc import Callable, Sequence
from statistics import median
from typing import Final

from quorumquake.harness.config.limits import Unit
from quorumquake.harness.core.figure import Figure
from quorumquake.harness.core.text import duration
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.drill.table import Row, Transfers, title_among
from quorumquake.reports.drill.columns import COLUMNS
from quorumquake.reports.drill.figures import UNKNOWN, bounds, latency, seconds, seconds_range, share
from quorumquake.reports.drill.result import FailureSummary, Repeat, Summary

_UNSEEN_S: Final = 1.0  # if a longer outage could have gone unseen, the table shows that bound instead of "none"


def figure_of(row: Row, column: str) -> Figure | None:
    """Return a figure of a row, by its key in ``COLUMNS``; None if it is unknown."""
    read = COLUMNS[column].figure
    return None if row.state != "measured" else read(row) if read else row.figures.get(column)


def rows_of(repeats: Sequence[Repeat], failure: str) -> list[Row]:
    """Return the row of a failure in each repeat. It is unknown in a repeat that does not have it."""
    return [_row_of(repeat, failure) for repeat in repeats]


def _row_of(repeat: Repeat, failure: str) -> Row:
    if repeat.table is None:
        return Row(failure, "unknown", "the run ended without a table")
    missing = Row(failure, "unknown", "the run did not have this failure")
    return next((row for row in repeat.table.rows if row.failure == failure), missing)


def known_losses(repeats: Sequence[Repeat]) -> Transfers:
    """Add up the lost transfers. If one run of a seed has no audit, the rows of its other runs still count."""
    tables = [repeat.table for repeat in repeats if repeat.table]
    losses = [lost for table in tables for lost in ([table.lost] if table.lost else [row.lost for row in table.rows])]
    return Transfers(sum(loss.count for loss in losses if loss), sum(loss.money for loss in losses if loss))


def is_audited(repeats: Sequence[Repeat]) -> bool:
    """Return whether there are repeats, and each has a complete audit."""
    return bool(repeats) and all(repeat.table and repeat.table.lost for repeat in repeats)


def figures_of(rows: Sequence[Row], column: str) -> list[Figure]:
    """Return the known figures of these rows in a column."""
    return [figure for row in rows if (figure := figure_of(row, column))]


def summary_of(rows: Sequence[Row], column: str) -> Summary | None:
    """Return the median and the range of a column; None if no row has the figure."""
    figures = figures_of(rows, column)
    if not figures:
        return None

    def between(choose: Callable[[list[float]], float]) -> Figure:
        least = choose([figure.least for figure in figures])
        return Figure.between(least, choose([figure.upper for figure in figures]))

    states = Counter(down.state for row in rows if row.state == "measured" and (down := COLUMNS[column].outage(row)))
    return Summary(len(figures), between(median), between(min), between(max), dict(states.items()))


def summarise(repeats: Sequence[Repeat], named: Sequence[str] = ()) -> list[FailureSummary]:
    """Return a summary for each failure that a repeat has, or that is ``named``."""
    found = [row.failure for repeat in repeats if repeat.table for row in repeat.table.rows]
    return [summarise_rows(rows_of(repeats, name)) for name in dict.fromkeys([*found, *named])]


def summarise_rows(rows: Sequence[Row]) -> FailureSummary:
    """Return the summary of one failure, given its row in each repeat."""
    states = {row.state for row in rows}
    lacking = [row for row in rows if row.state != "measured"]
    why = next((row.why for row in lacking if row.state == "unknown"), lacking[0].why if lacking else "")
    if len(states) > 1:
        why = f"not measured in {len(lacking)} of {len(rows)} repeats: {why}"
    return FailureSummary(
        failure=rows[0].failure,
        state=rows[0].state if len(states) == 1 else "unknown",
        why=why,
        measured=len(rows) - len(lacking),
        columns={column: summary for column in COLUMNS if (summary := summary_of(rows, column))},
        title=title_among(rows),
    )


def amount_words(amount: float, unit: Unit) -> str:
    """Format an amount with its unit: ``12.3 s``, ``4.5%``, ``3 transfers``."""
    if unit == "rate":
        return f"{float(f'{amount:.3g}'):,g}/s"  # 1,230, and not 1.23e+03
    if unit == "seconds":
        return duration(round(amount * SECOND)) if amount else "0 s"
    return f"{amount * 100:.3g}%" if unit == "share" else f"{amount:,.10g} transfer{'' if amount == 1 else 's'}"


def figure_words(figure: Figure, unit: Unit) -> str:
    """Format a figure with its bounds: ``12.3 s to 12.5 s``, ``at least 30 s``."""
    least = amount_words(figure.least, unit)
    if figure.most is None:
        return f"at least {least}"
    most = amount_words(figure.most, unit)
    return most if most == least else f"{least} to {most}" if figure.least else f"at most {most}"


def bounds_words(column: str, figure: Figure) -> str:
    """Format a figure of a column with its bounds. A time is rounded outwards, as in the details of its row."""
    return (
        bounds(figure.least, figure.most) if COLUMNS[column].has_bounds else figure_words(figure, COLUMNS[column].unit)
    )


def figure_text(column: str, figure: Figure) -> str:
    """Format a figure of a column of ``COLUMNS``."""
    unit = COLUMNS[column].unit
    if unit == "transfers":
        return f"{figure.least:,.1f}".removesuffix(".0")  # a median can be a half
    if unit == "share":
        return share(figure.least)
    return seconds(figure.least, figure.most) if COLUMNS[column].has_bounds else latency(figure.least)


def median_text(column: str, summary: Summary | None) -> str:
    """Format the median of a column."""
    if summary is None:
        return UNKNOWN
    return "none" if _has_no_outage(summary) else figure_text(column, summary.median)


def _has_no_outage(summary: Summary) -> bool:
    return set(summary.states) == {"none"} and summary.highest.upper <= _UNSEEN_S


def range_text(column: str, summary: Summary | None) -> str:
    """Format the range of a column, such as ``10-14 s`` or ``10-60+ s``; empty if it says no more than the median."""
    if summary is None or _has_no_outage(summary):
        return ""
    low, high = figure_text(column, summary.lowest), figure_text(column, summary.highest)
    if low == high:
        return ""
    if COLUMNS[column].has_bounds:
        return seconds_range(summary.lowest.least, summary.highest)
    unit = high.lstrip("<> 0123456789.,")
    if unit == "s" and low.endswith("ms"):
        low = f"{summary.lowest.least:.1g}"
    return f"{low.removesuffix(unit).replace(' ', '')}-{high.replace('< ', '<').replace('> ', '>')}"
