"""The details below a row of a drill's page: its plot, where the time went, and how exact each time is."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote

from markupsafe import Markup

from quorumquake.checkers.drill.after_repair import STRETCH_S, worst_stretch
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.history.run_folder import REPORT
from quorumquake.harness.records.drill.disasters import DISASTERS
from quorumquake.harness.records.drill.table import Down, Row, Service, Transfers
from quorumquake.reports.drill.figures import UNKNOWN, bounds, latency, median_text
from quorumquake.reports.drill.lines import NO_FAILOVER, Line, forced_words
from quorumquake.reports.drill.plot import row_plot, times_in_force
from quorumquake.reports.drill.result import COLUMNS, Repeat
from quorumquake.reports.drill.summary import summary_of

_SPANS: Final = 6  # times of faults that are listed


@dataclass(frozen=True)
class Detail:
    """One failure in one run: with repeats, the run with the longest outage of writes.

    Attributes:
        printed_plot: the plot again, for the appendix on paper. A page may have each id only once.
        steps: each with its time, what happened, and the setting that governs the wait.
        runs: with repeats, the seed, the address of the report and the figures of each run.
        timeline: the address of this failure in the timeline of its run.
    """

    seed: int
    plot: Markup
    printed_plot: Markup
    steps: list[tuple[str, str, str]]
    facts: dict[str, str]
    runs: list[tuple[int, str, list[str]]]
    timeline: str


def detail_of(number: int, line: Line, repeats: Sequence[Repeat], *, has_plot: bool = True) -> Detail | None:
    """Return the detail of the line with this number; None if no run has measured it."""
    pairs = list(zip(line.rows, repeats, strict=False))  # the baseline has no rows
    measured = [(row, repeat) for row, repeat in pairs if row.state == "measured"]
    if not measured:
        return None
    row, repeat = max(measured, key=lambda pair: _badness(pair[0]))
    name = f"drill-{number}"
    plot = row_plot(name, row) if row.curve and has_plot else Markup()
    return Detail(
        seed=repeat.seed,
        plot=plot,
        printed_plot=plot.replace(f"{name}-", f"{name}-printed-"),
        steps=[(bounds(step.at.least, step.at.most), step.what, step.setting) for step in row.steps],
        facts=_facts(row),
        runs=[(run.seed, report_address(run), _figures(run_row)) for run_row, run in pairs] if pairs[1:] else [],
        timeline=f"{report_address(_run_with(row, repeat))}#row={quote(row.failure, safe='')}",
    )


def report_address(repeat: Repeat) -> str:
    """Return the address of a run's report, relative to the page of the drill; empty if the run did not begin."""
    return repeat.folder and f"./{quote(repeat.folder)}/{REPORT}"


def _run_with(row: Row, repeat: Repeat) -> Repeat:
    """Return the run of a seed that had this row. A disaster names its folder; the other rows share the run left."""
    if row.aftermath:
        return next((run for run in repeat.runs if run.folder == row.aftermath.folder), repeat)
    of_disasters = {other.aftermath.folder for other in (repeat.table.rows if repeat.table else ()) if other.aftermath}
    return next((run for run in repeat.runs if run.folder not in of_disasters), repeat)


def _badness(row: Row) -> tuple[bool, float]:
    return (row.down.state in NO_FAILOVER, row.down.seconds.least) if row.down else (False, -1.0)


def _figures(row: Row) -> list[str]:
    return [median_text(column, summary_of([row], column)) for column in COLUMNS]


def _facts(row: Row) -> dict[str, str]:
    fault = [f"on {listed(row.nodes)}"] if row.nodes else []
    is_final = row.failure in DISASTERS and DISASTERS[row.failure].is_final
    end = "lost for good; the recovery without them ended" if is_final else "repaired"
    if len(spans := times_in_force(row)) > 1:
        shown = [
            f"from {begin:.0f} to {end:.0f} s" if end - begin >= 1 else f"at {begin:.0f} s" for begin, end in spans
        ]
        fault.append(listed(shown if len(shown) <= _SPANS else [*shown[:_SPANS], f"{len(shown) - _SPANS} more times"]))
    else:
        fault += [] if row.lasted is None else [f"{end} after {row.lasted:.0f} s"]
    whole = row.whole_again
    facts = {
        "fault": ", ".join(fault),
        "lost": _transfers(row.lost),
        "in doubt": _in_doubt(row),
        "writes down": _down(row.down),
        "reads down": _down(row.reads_down),
        "failed": _failed(row.service),
        "slow": _slow(row.service),
        "whole again": f"{bounds(whole.least, whole.most)} after the repair" if whole else UNKNOWN,
        "failed after": _failed_after(row),
    }
    return {name: fact for name, fact in facts.items() if fact}


def _transfers(transfers: Transfers | None) -> str:
    if transfers is None:
        return UNKNOWN
    if not transfers.count:
        return "none"
    more = ["more"] if len(transfers.ids) < transfers.count else []
    ids = f" (ids {listed([*map(str, transfers.ids), *more])})" if transfers.ids else ""
    return f"{count(transfers.count, 'payment')}, worth {transfers.money:,}{ids}"


def _in_doubt(row: Row) -> str:
    doubt, committed = row.in_doubt, row.committed
    if not (doubt and doubt.count):
        return _transfers(doubt)
    words = f"{count(doubt.count, 'payment')}, worth {doubt.money:,}"
    if committed is None:
        return f"{words}; it is unknown how many committed"
    return f"{words}; {committed.count:,} of them committed, worth {committed.money:,}"


def _down(down: Down | None) -> str:
    if down is None:
        return UNKNOWN
    if down.state == "none":
        return f"no outage was seen; one of {bounds(0, down.seconds.most)} could have gone unseen"
    where = f", in {count(down.regions, 'region')}" if down.regions else ""
    if down.state == "never":
        return f"{bounds(down.seconds.least, None)}{where}; {NO_FAILOVER[down.state]}"
    time = bounds(down.seconds.least, down.seconds.most) + where
    return time if down.state == "failover" else f"{time}; {NO_FAILOVER.get(down.state) or forced_words([down])}"


def _failed(service: Service | None) -> str:
    if service is None:
        return UNKNOWN
    not_begun = f"; {service.not_begun:,} of these could not even begin" if service.not_begun else ""
    return f"{service.failed:,} of {count(service.due, 'payment')}{not_begun}"


def _failed_after(row: Row) -> str:
    worst = worst_stretch(row)
    if worst is None:
        return UNKNOWN
    watched = f"the {row.curve[-1].at + 1 - int(row.lasted or 0)} s that were watched"
    if not worst.failed:
        return f"none in {watched}"
    when = f"from {worst.after} s to {worst.after + STRETCH_S} s after the repair"
    return f"{worst.failed:,} of {count(worst.due, 'payment')} {when}, the worst of {watched}"


def _slow(service: Service | None) -> str:
    if service is None:
        return UNKNOWN
    if service.p99 is None:
        return "unknown: too few payments succeeded"
    half = "" if service.p50 is None else f"half took at most {latency(service.p50)}, and "
    return f"of the payments that succeeded, {half}99 % at most {latency(service.p99)}"
