"""The parts of a run's page that come from its history. The page of a long run has no operations and no timeline."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from quorumquake.checkers.incidents.node_names import node_names
from quorumquake.checkers.run.outline import LongHistory, Outline, compared_reads
from quorumquake.checkers.run.stats import Outage
from quorumquake.checkers.run.write_outages import write_outage_in
from quorumquake.harness.history.history import History
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.leaders import LeaderChange
from quorumquake.harness.records.results import Results
from quorumquake.harness.system.parallel import compute_both
from quorumquake.reports.document.model import Figure, Section
from quorumquake.reports.epochs.section import (
    decided_section,
    epochs_figure,
    epochs_section,
    invalid_epochs,
    sampled_errors,
    slowest_faults,
)
from quorumquake.reports.figures.lanes import draw_lanes, window_around
from quorumquake.reports.run.reads import reads_section
from quorumquake.reports.run.sections import (
    balances_sections,
    history_performance,
    leaders_section,
    performance_section,
    steps_section,
)
from quorumquake.reports.servers.leaders import leader_moves, leader_terms
from quorumquake.reports.servers.node_logs import LogWindows, NodeLogs
from quorumquake.reports.servers.series import Series
from quorumquake.reports.statistics.overview import Overview, begin_of_epoch
from quorumquake.reports.story.model import Story
from quorumquake.reports.story.proofs import show_anomalies, show_incidents
from quorumquake.reports.timeline.embed import build_timeline
from quorumquake.reports.timeline.payload import PARALLEL_ENTRIES, Extras
from quorumquake.reports.words.operations import OpView, Traces
from quorumquake.reports.words.verdicts import leading_anomaly

_FAULTS: Final = 200


class Run(NamedTuple):
    """What a page is about. ``spec`` is the content of ``spec.json``."""

    results: Results
    history: History
    spec: Mapping[str, Any]
    seen: Overview
    story: Story | None
    series: Series
    leaders: Sequence[LeaderChange]
    logs: NodeLogs | None
    folder: RunFolder | None


def body_of(run: Run) -> dict[str, Any]:
    """Return the values of the template for these parts."""
    history = None if isinstance(run.history, LongHistory) else run.history
    windows = LogWindows(None if history is None else run.logs)
    traces = Traces.of_run(run.spec)
    evidence = show_anomalies(history, run.results, windows, traces)
    faults = slowest_faults(run.seen.faults, _FAULTS) if history is None else run.seen.faults[:_FAULTS]
    values = {
        "incidents": show_incidents(history, run.results, traces),
        "evidence": evidence,
        "faults": [(fault, windows.of_fault(fault)) for fault in faults],
        "logs_left_out": windows.full,
    }
    if isinstance(run.history, LongHistory):
        return values | _of_long_run(run, run.history.outline)
    return values | _of_history(run) | _static_picture(run, evidence[0].ops if evidence else [])


def _of_history(run: Run) -> dict[str, Any]:
    results, history, seen = run.results, run.history, run.seen
    terms = leader_terms(run.leaders)
    moves = leader_moves(terms, seen.causes)

    def make_folds() -> list[Section]:
        return [
            history_performance(results, history, seen),
            *_reads(run),
            leaders_section(terms, moves, seen),
            *balances_sections(run.spec, history, seen),
        ]

    extras = Extras(
        threads=threads_of(run.spec),
        leaders=run.leaders,
        logs=run.logs,
        traces=Traces.of_run(run.spec),
        names=node_names(run.spec.get("description"), history),
        requests=RequestTrace(run.folder) if run.folder else None,
        story=run.story,
        series=run.series,
        folder=run.folder,
    )
    make_timeline = partial(build_timeline, history, results, extras)
    folds, timeline = compute_both(make_folds, make_timeline, in_parallel=history.n >= PARALLEL_ENTRIES)
    return {
        "length_ns": seen.duration_ns - begin_of_epoch(history),
        "chapters": [steps_section(history, seen.causes, moves)] if run.spec.get("operations") and history.n else [],
        "folds": folds,
        "timeline": timeline,
        "script_hash": timeline.script_hash,
    }


def _of_long_run(run: Run, outline: Outline) -> dict[str, Any]:
    results, seen = run.results, run.seen
    figure = Figure(epochs_figure(outline.rows, invalid_epochs(results)))
    folds = [
        epochs_section(results, outline.rows),
        performance_section(results, seen, figure, outline.by_kind(), sampled_errors(results)),
        *_reads(run),
        leaders_section({}, leader_moves(leader_terms(run.leaders), seen.causes), seen),
    ]
    chapters = [decided_section(results, run.folder)]
    return {"length_ns": seen.duration_ns, "chapters": chapters, "folds": folds, "timeline": None}


def threads_of(spec: Mapping[str, Any]) -> int:
    """Return the number of client threads; 0 if it is not known."""
    threads = spec.get("concurrency")
    return threads if type(threads) is int and threads > 0 else 0


def _reads(run: Run) -> list[Section]:
    reads = compared_reads(run.history, run.spec.get("zones"), run.results)
    return [] if reads is None else [reads_section(reads, run.spec)]


def _static_picture(run: Run, involved: Sequence[OpView]) -> dict[str, Any]:
    """Draw the time around the ``involved`` operations of the first anomaly, or else around the longest outage."""
    anomaly = leading_anomaly(run.results) if run.results.anomalies() else None
    outage = run.seen.longest_outage
    if (writes := write_outage_in(run.results)) and (outage is None or writes.length > outage.length):
        outage = Outage(writes.begin_ns, writes.end_ns, (), None)
    window = window_around(run.history, involved, outage, anomaly)
    return {"window": window, "lanes": draw_lanes(run.history, window, involved, run.seen.causes) if window else ""}
