"""The parts of the report on a run with epochs: what was decided, and what no check could see."""

import math
from collections.abc import Collection, Sequence
from typing import Any, Final

import numpy as np
from markupsafe import Markup

from quorumquake.checkers.run.outline import EpochRow
from quorumquake.checkers.run.stats import Stats
from quorumquake.harness.core.text import count, duration
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.epoch_folder import EpochFolder
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import (
    Block,
    Fact,
    Paragraph,
    Row,
    Section,
    Table,
    Text,
    file_link,
    folded,
    verdict_text,
)
from quorumquake.reports.epochs.words import EPOCHS, epoch_lines, invalid_epochs
from quorumquake.reports.figures.plots import FAILED, MUTED, OKAY, UNSURE, WRONG, add_legend, figure_of

_ROWS: Final = 100  # of epochs without an anomaly; and as many with one
_MARKED: Final = 300  # epochs with an anomaly in the figure
_ERRORS: Final = 12

_BLIND: Final = (
    "No operation touches two epochs. So no check could see a cycle with operations of two epochs: it would pass from "
    "one to the other by the order of a process or by real time. Both epochs have operations only around their border. "
    "A change of old data that no read of the sample met, or that was undone before such a read, stays unseen too."
)


def decided_section(results: Results, folder: RunFolder | None) -> Section:
    """Return what the checkers have decided, the links to the reports on epochs, and what no check could see."""
    judged, again = epoch_lines(results) or ("", "")
    whole = "Coverage, outages, recovery and crashes of servers are those of the whole run."
    decided = [f"The run has {judged}.", f"Old data was compared with its last state: {again}.", whole]
    blocks: list[Block] = [Paragraph(sentence) for sentence in decided if judged]
    for number in invalid_epochs(results):
        if folder and (report := EpochFolder(folder, number).report).exists():
            link = Text(f"the report on epoch {number}", link=file_link(report.relative_to(folder.path)))
            blocks.append(Fact("with operations and a timeline", link))
    blind = Section("What no check could see", [Paragraph(_BLIND)])
    return Section("What was decided", [*blocks, blind], anchor="decided")


def epochs_section(results: Results, epochs: Sequence[EpochRow]) -> Section:
    """Return the table of the epochs that are not valid, and of a sample of the others."""
    chain = results.details_of(EPOCHS)
    states = dict.fromkeys([*chain.get("unknown", ()), *chain.get("not_closed", ())], "unknown")
    states |= dict.fromkeys(invalid_epochs(results), "anomaly")
    notable = sorted(states, key=lambda number: (states[number] != "anomaly", number))[:_ROWS]
    stride = max(math.ceil(len(epochs) / _ROWS), 1)
    shown = {*notable, *(epoch.number for epoch in [*epochs[::stride], *epochs[-1:]])}
    rows = [_row(epoch, states.get(epoch.number, "valid")) for epoch in epochs if epoch.number in shown]
    more = f"And {count(len(epochs) - len(rows), 'more epoch')}. " if epochs[len(rows) :] else ""
    command = Text("quorumquake report RUN/epochs/NUMBER", is_code=True)
    caption = [f"{more}For the operations of one, run ", command, " with the name of its folder."]
    heads = ["epoch", "from", "for", "ok", "fail", "info", "median", "99 %", "verdict"]
    table = Table(heads, rows, figures=range(1, 8), caption=caption)
    return folded("epochs", "Epochs", "when each ran, and its verdict", [table])


def _row(epoch: EpochRow, verdict: str) -> Row:
    times = [f"{epoch.begin_ns / SECOND:,.0f} s", duration(epoch.end_ns - epoch.begin_ns)]
    counts = [f"{number:,}" for number in (epoch.ok, epoch.fail, epoch.info)]
    latencies = [duration(latency_ns) if epoch.ok else "-" for latency_ns in (epoch.median_ns, epoch.p99_ns)]
    return Row([str(epoch.number), *times, *counts, *latencies, verdict_text(verdict)])


def slowest_faults(faults: Sequence[InjectedFault], most: int) -> list[InjectedFault]:
    """Return up to ``most`` faults with the slowest recovery of the clients, in the order of time."""

    def slowness(fault: InjectedFault) -> tuple[int, int]:
        return (fault.recovery.failed, fault.recovery.last_ns or 0) if fault.recovery else (0, 0)

    return sorted(sorted(faults, key=slowness, reverse=True)[:most], key=lambda fault: fault.start_ns)


def sampled_errors(results: Results) -> list[Row]:
    """Return the most frequent errors that the checker ``stats`` sampled, with the columns of ``error_rows``."""
    errors = results.details_of(Stats.name).get("errors", {})
    found = [(times, word, outcome) for outcome in ("fail", "info") for word, times in errors.get(outcome, {}).items()]
    share = "" if errors.get("looked_at") == errors.get("of") else f" in a sample of {errors['looked_at']:,}"
    return [
        Row([word, "any", outcome, f"{times:,}{share}"])
        for times, word, outcome in sorted(found, reverse=True)[:_ERRORS]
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
