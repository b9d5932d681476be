"""The parts of the report on a run with epochs: what was decided, and what no check could see."""

import math
from collections.abc import Collection, Sequence
from typing import Any, Final

import msgspec
import numpy as np
from markupsafe import Markup

from quorumquake.checkers.run.outline import EpochRow, Outline
from quorumquake.checkers.run.stats import Stats
from quorumquake.harness.core.text import duration, listed, upper_first
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.epoch_folder import EpochFolder
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.panic_words import split_backtrace
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.epochs.words import EPOCHS, epoch_lines, invalid_epochs
from quorumquake.reports.figures.plots import FAILED, MUTED, OKAY, UNSURE, WRONG, add_legend, figure_of
from quorumquake.reports.story.proofs import ShownAnomaly
from quorumquake.reports.words.faults import in_force_words
from quorumquake.reports.words.verdicts import describe_anomaly, leading_first

_ROWS: Final = 100  # of epochs without an anomaly; and as many with one
_MARKED: Final = 300  # epochs with an anomaly in the figure
_ERRORS: Final = 12

BLIND: Final = (
    "No operation touches two epochs. So no check could see a cycle with operations of two epochs: it would pass from "
    "one to the other by the order of a process or by real time. Both epochs have operations only around their border. "
    "A change of old data that no read of the sample met, or that was undone before such a read, stays unseen too."
)


class EpochsSection(msgspec.Struct):
    """What the checkers decided and could not see, the address of each report, and a sample of epochs with verdicts."""

    decided: list[str]
    blind: str
    reports: list[tuple[int, str]]
    rows: list[tuple[list[str], str]]
    left_out: int


def epochs_section(folder: RunFolder, results: Results, outline: Outline) -> EpochsSection:
    """Build the report's section on epochs: a summary, links to their reports, and a sample with verdicts."""
    chain = results.details_of(EPOCHS)
    states = dict.fromkeys([*chain.get("unknown", ()), *chain.get("not_closed", ())], "unknown")
    states |= dict.fromkeys(invalid_epochs(results), "anomaly")
    notable = sorted(states, key=lambda number: (states[number] != "anomaly", number))[:_ROWS]
    stride = max(math.ceil(len(outline.rows) / _ROWS), 1)
    sample = [*outline.rows[::stride], *outline.rows[-1:]]
    shown = {*notable, *(row.number for row in sample)}
    reports = ((number, EpochFolder(folder, number).report) for number in invalid_epochs(results))
    judged, again = epoch_lines(results) or ("", "")
    whole = "Coverage, outages, recovery and crashes of servers are those of the whole run."
    return EpochsSection(
        [f"The run has {judged}.", f"Old data was compared with its last state: {again}.", whole] if judged else [],
        BLIND,
        [(number, path.relative_to(folder.path).as_posix()) for number, path in reports if path.exists()],
        [(_cells(row), states.get(row.number, "valid")) for row in outline.rows if row.number in shown],
        sum(row.number not in shown for row in outline.rows),
    )


def _cells(row: EpochRow) -> list[str]:
    latencies = [duration(latency_ns) if row.ok else "-" for latency_ns in (row.median_ns, row.p99_ns)]
    counts = [f"{number:,}" for number in (row.ok, row.fail, row.info)]
    return [
        str(row.number),
        f"{row.begin_ns / SECOND:,.0f} s",
        duration(row.end_ns - row.begin_ns),
        *counts,
        *latencies,
    ]


def anomalies_of(results: Results) -> list[ShownAnomaly]:
    """Return the anomalies with their explanations for the report, beginning with the one for the headline."""
    return [_without_operations(anomaly) for anomaly in leading_first(results)]


def _without_operations(anomaly: Anomaly) -> ShownAnomaly:
    intro, backtrace = split_backtrace(anomaly.text)
    return ShownAnomaly(
        *describe_anomaly(anomaly.name),
        intro=upper_first(intro),
        steps=[],
        left_out=0,
        conclusion="",
        faults=in_force_words(anomaly),
        rules_out=listed(anomaly.rules_out),
        logs=[],
        backtrace=backtrace,
    )


def slowest_faults(faults: Sequence[InjectedFault], most: int) -> list[InjectedFault]:
    """Return up to ``most`` faults with the slowest recovery of the clients, in the order of time."""

    def slowness(fault: InjectedFault) -> tuple[int, int]:
        return (fault.recovery.failed, fault.recovery.last_ns or 0) if fault.recovery else (0, 0)

    return sorted(sorted(faults, key=slowness, reverse=True)[:most], key=lambda fault: fault.start_ns)


def sampled_errors(results: Results) -> list[tuple[str, str, str, str]]:
    """Return (error, "any", outcome, count) for the most frequent errors that the checker ``stats`` sampled."""
    errors = results.details_of(Stats.name).get("errors", {})
    found = [(times, word, outcome) for outcome in ("fail", "info") for word, times in errors.get(outcome, {}).items()]
    share = "" if errors.get("looked_at") == errors.get("of") else f" in a sample of {errors['looked_at']:,}"
    return [
        (word, "any", outcome, f"{times:,}{share}") for times, word, outcome in sorted(found, reverse=True)[:_ERRORS]
    ]


def epochs_figure(rows: Sequence[EpochRow], invalid: Collection[int]) -> Markup:
    """Draw the throughput and the latency of each epoch, and mark those with an anomaly."""
    number, begin, end, ok, fail, info, median, p99, _ = np.array(rows, np.float64).reshape(-1, len(EpochRow._fields)).T
    edges = np.append([begin], end[-1:]) / SECOND
    last = edges.max(initial=0)
    unit, seconds = ("hours", 3600) if last > 7200 else ("minutes", 60) if last > 600 else ("seconds", 1)
    lengths = np.maximum(np.diff(edges), 1e-3)

    def draw(latency: Any, throughput: Any) -> None:
        def steps(axes: Any, values: Any, colour: str, label: str) -> None:
            axes.stairs(values, edges / seconds, baseline=None, color=colour, linewidth=1.4, label=label)

        latency.set_title("latency of successful operations in each epoch")
        latency.set_yscale("log")
        steps(latency, np.where(ok > 0, p99, np.nan), MUTED, "99 %")
        steps(latency, np.where(ok > 0, median, np.nan), OKAY, "median")
        latency.yaxis.set_major_formatter(lambda value, _: duration(round(value)))
        latency.yaxis.set_minor_formatter(lambda _value, _: "")
        latency.set_ylim(max(median[ok > 0].min(), 1) / 4, p99.max() * 4)
        throughput.set_title("operations per second in each epoch")
        for values, colour, label in ((ok, OKAY, "ok"), (fail, FAILED, "fail"), (info, UNSURE, "info")):
            steps(throughput, values / lengths, colour, label)
        if len(wrong := np.flatnonzero(np.isin(number, list(invalid)))[:_MARKED]):
            middle = (edges[wrong] + edges[wrong + 1]) / 2 / seconds
            throughput.plot(middle, (ok / lengths)[wrong], "x", color=WRONG, markersize=7, label="anomaly")
        throughput.set_ylim(bottom=0)
        throughput.set_xlabel(f"{unit} since the start of the run", fontsize=9.5)
        latency.tick_params(axis="x", bottom=False, labelbottom=False)
        for axes in (latency, throughput):
            axes.set_xlim(0, max(edges[-1], 1e-3) / seconds)
            add_legend(axes)

    return figure_of("performance", "Latency and throughput of each epoch", [1.8, 1.8], draw) if ok.any() else Markup()
