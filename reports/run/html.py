"""The report of a run or a history: one HTML file that loads nothing. Only its timeline needs a script.

The system under test made the values of operations, so they may be hostile. Every value passes ``printable`` and the
template's escaping, and the page forbids itself to load anything, and to run any script but its own.
"""

import functools
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.checkers.client_library import CLIENT_CHECKERS
from quorumquake.checkers.crowding import doubted_in
from quorumquake.checkers.incidents.node_names import node_names
from quorumquake.checkers.models import is_model
from quorumquake.checkers.run.outline import LongHistory, compared_reads
from quorumquake.checkers.run.stats import Outage
from quorumquake.checkers.run.write_outages import write_outage_in
from quorumquake.cluster.sim.bugs.catalogue import BUGS
from quorumquake.harness.config.cluster_choice import parse_cluster
from quorumquake.harness.config.output_kinds import PAGE
from quorumquake.harness.core.text import duration, either
from quorumquake.harness.core.verdict import Doubt, code_of
from quorumquake.harness.history.epoch_folder import EpochFolder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.run_folder import REPORT, RunFolder, write_whole
from quorumquake.harness.records.leaders import LeaderChange
from quorumquake.harness.records.results import Results
from quorumquake.harness.stored.formats import Content
from quorumquake.harness.stored.results import RESULTS_FILE
from quorumquake.harness.stored.spec import SPEC_FILE
from quorumquake.harness.system.parallel import compute_both
from quorumquake.harness.system.tuning import no_garbage_collection
from quorumquake.reports.document.model import Note
from quorumquake.reports.document.page import blocks_html
from quorumquake.reports.epochs.section import (
    anomalies_of,
    epochs_figure,
    epochs_section,
    invalid_epochs,
    sampled_errors,
    slowest_faults,
)
from quorumquake.reports.figures.lanes import draw_lanes, window_around
from quorumquake.reports.pages.bug_links import recognitions_in
from quorumquake.reports.pages.render import render_page
from quorumquake.reports.run.document import added_sections
from quorumquake.reports.run.notes import warning_notes
from quorumquake.reports.run.reads import reads_section
from quorumquake.reports.run.sections import kind_rows, leaders_section, outage_rows, statistics_sections
from quorumquake.reports.run.story import build_story
from quorumquake.reports.servers.leaders import leader_moves, leader_terms, read_leaders
from quorumquake.reports.servers.node_logs import LogWindows, NodeLogs
from quorumquake.reports.servers.series import read_series, series_notes
from quorumquake.reports.stalls.words import probe_sentences
from quorumquake.reports.statistics.overview import Overview, overview
from quorumquake.reports.story.proofs import show_anomalies, show_incidents
from quorumquake.reports.story.summary import beside_story, leads
from quorumquake.reports.timeline.embed import build_timeline
from quorumquake.reports.timeline.payload import PARALLEL_ENTRIES
from quorumquake.reports.words.faults import untabled_outage, write_outage_words
from quorumquake.reports.words.leading import with_leading_first
from quorumquake.reports.words.operations import OpView, Traces
from quorumquake.reports.words.reach import missed_line
from quorumquake.reports.words.run_facts import applied_command, applied_settings, run_facts
from quorumquake.reports.words.verdicts import headline, leading_anomaly

_FAULTS: Final = 200


def write_report(
    folder: RunFolder,
    history: History,
    *,
    trace_url: str = "",
    warning: str = "",
    results: Results | None = None,
) -> Path:
    """Write ``report.html`` into a run folder and return its path.

    The same folder gives the same bytes. Missing files count as empty: the run may have been killed before its end.
    ``trace_url`` replaces the run's ``--trace-url``, and ``results`` the stored ones. The page adds the ``warning``.

    Raises:
        UsageError: the options or the results of the run are damaged.
        EnvironmentFailure: the report cannot be written.
    """
    spec = SPEC_FILE.read(folder.spec, Content) or {}
    results = results or RESULTS_FILE.read(folder.results, Results) or Results()
    results.warnings += [warning] if warning else []
    spec |= {"trace_url": trace_url} if trace_url else {}
    if isinstance(history, LongHistory):
        page = _render_long_run(folder, results, history, spec)
    else:
        leaders = read_leaders(folder)
        logs = NodeLogs.open(folder)
        page = render_report(results, history, spec, leaders, logs, facts=run_facts(folder), folder=folder)
    write_whole(folder.report, page.encode())
    return folder.report


def write_epoch_report(epoch: EpochFolder, results: Results, history: History) -> Path:
    """Write the report on one epoch of a long run into its folder, and return its path."""
    spec = SPEC_FILE.read(epoch.run.spec, Content)
    facts = {"epoch": str(epoch.number), **run_facts(epoch.run)}
    logs = NodeLogs.open(epoch.run)
    page = render_report(results, history, spec, (), logs, facts=facts, folder=epoch.run, page=epoch.report)
    write_whole(epoch.report, page.encode())
    return epoch.report


def write_file_report(path: Path, results: Results, history: History) -> Path:
    """Write the report on a history without a run folder next to its file, and return the path of the report.

    Raises:
        UsageError: another file has the name of the report.
        EnvironmentFailure: the report cannot be written.
    """
    folder = path if path.is_dir() else path.parent if path.is_file() else Path()  # a pipe has no folder
    page = folder / (f"{path.name}.html" if path.is_file() else REPORT)
    PAGE.require_replaceable(page)
    write_whole(page, render_report(results, history).encode())
    return page


@no_garbage_collection()
def render_report(
    results: Results,
    history: History,
    spec: Mapping[str, Any] | None = None,
    leaders: Sequence[LeaderChange] = (),
    logs: NodeLogs | None = None,
    *,
    facts: Mapping[str, str] | None = None,
    folder: RunFolder | None = None,
    page: Path | None = None,
) -> str:
    """Return the report on a history of a run, or from any file that ``check`` takes, as HTML.

    ``spec`` is the content of ``spec.json``, if there is one. ``facts`` are for the header, see ``run_facts``.
    ``folder`` has the evidence of the run and the records of its capabilities. ``page`` is where the report will be, if
    it is not ``report.html`` in this folder.
    """
    spec = spec or {}
    results = with_leading_first(results)
    threads = _threads(spec)
    seen = overview(history, threads)
    windows = LogWindows(logs)
    traces = Traces.of_run(spec)
    story = build_story(folder, results, history)
    series = read_series(folder, *history.time[[0, -1]].tolist()) if history.n else read_series(None)
    evidence = show_anomalies(history, results, windows, traces)
    make_timeline = functools.partial(
        build_timeline,
        history,
        results,
        threads=threads,
        leaders=leaders,
        logs=logs,
        traces=traces,
        names=node_names(spec.get("description"), history),
        requests=RequestTrace(folder) if folder else None,
        story=story,
        series=series,
        folder=folder,
    )
    statistics, timeline = compute_both(
        lambda: statistics_sections(spec, history, seen, leaders),
        make_timeline,
        in_parallel=history.n >= PARALLEL_ENTRIES,
    )
    return _render(
        results,
        seen,
        spec,
        folder,
        series_notes(series),
        facts=facts or {},
        incidents=show_incidents(history, results, traces),
        evidence=evidence,
        timeline=timeline,
        script_hash=timeline.script_hash,
        story=story,
        **_static_picture(history, results, evidence[0].ops if evidence else [], seen),
        faults=[(fault, windows.of_fault(fault)) for fault in seen.faults[:_FAULTS]],
        logs_left_out=windows.full,
        log_links=logs.links(page or folder.report) if logs and folder else {},
        reads=reads_section(compared_reads(history, spec.get("zones"), results), spec),
        epochs=None,
        **statistics,
    )


def _render_long_run(folder: RunFolder, results: Results, history: LongHistory, spec: Mapping[str, Any]) -> str:
    """Return the report on a run with epochs. It has no operations: the reports on single epochs have them."""
    results = with_leading_first(results)
    seen = overview(history, _threads(spec))
    outline = history.outline
    moves = leader_moves(leader_terms(read_leaders(folder)), seen.causes)
    absent = ("all_steps", "window", "logs_left_out", "balances")
    return _render(
        results,
        seen,
        spec,
        folder,
        series_notes(read_series(folder)),
        facts=run_facts(folder),
        length_ns=seen.duration_ns,
        incidents=[(msgspec.structs.replace(incident, ops=[]), []) for incident in results.incidents],
        story=build_story(folder, results, history),
        evidence=anomalies_of(results),
        timeline=dict.fromkeys(("style", "script", "markup"), ""),
        log_links=logs.links(folder.report) if (logs := NodeLogs.open(folder)) else {},
        faults=[(fault, []) for fault in slowest_faults(seen.faults, _FAULTS)],
        performance=epochs_figure(outline.rows, invalid_epochs(results)),
        reads=reads_section(compared_reads(history, spec.get("zones"), results), spec),
        kinds=kind_rows(outline.by_kind()),
        errors=sampled_errors(results),
        epochs=epochs_section(folder, results, outline),
        **leaders_section({}, moves, seen),
        **dict.fromkeys(absent),
    )


def _static_picture(history: History, results: Results, involved: Sequence[OpView], seen: Overview) -> dict[str, Any]:
    """Return the template's ``window`` and ``lanes``. ``involved`` are the operations of the first anomaly."""
    anomaly = leading_anomaly(results) if results.anomalies() else None
    outage = seen.longest_outage
    if (writes := write_outage_in(results)) and (outage is None or writes.length > outage.length):
        outage = Outage(writes.begin_ns, writes.end_ns, (), None)
    window = window_around(history, involved, outage, anomaly)
    return {"window": window, "lanes": draw_lanes(history, window, involved, seen.causes) if window else ""}


def _threads(spec: Mapping[str, Any]) -> int:
    threads = spec.get("concurrency")
    return threads if type(threads) is int and threads > 0 else 0


def _render(
    results: Results,
    seen: Overview,
    spec: Mapping[str, Any],
    folder: RunFolder | None,
    of_servers: Sequence[Note],
    **values: Any,
) -> str:
    """Render the report's HTML from the results, the overview, the features' sections and further ``values``."""
    sections = added_sections(results, folder, seen) if folder else []
    bugs = recognitions_in(results)
    story_leads = leads(values["story"], results)
    results = beside_story(results, values["story"])
    write_outage = untabled_outage(results)
    notes = [*_page_notes(spec, results, story_leads=story_leads), *warning_notes(results, seen), *of_servers]
    return render_page(
        "run/page",
        headline(results),
        code_of(results.valid),
        subject=f"{results.workload} workload" if results.workload else f"{results.kind} history",
        spec=spec,
        is_simulated=parse_cluster(str(spec.get("cluster"))).simulated,
        results=results,
        seen=seen,
        story_leads=story_leads,
        notes=blocks_html(notes, bugs),
        models={model: valid for model, valid in results.models.items() if is_model(model)},
        probes=probe_sentences(results),
        missed=missed_line(results),
        gists={section.anchor: section.gist for section in sections},
        open_sections=blocks_html([section for section in sections if section.fold == "open"], bugs),
        other_sections=blocks_html([section for section in sections if section.fold != "open"], bugs),
        outages=outage_rows(seen.outages),
        write_outage=write_outage_words(write_outage, seen.causes),
        write_outage_length=duration(write_outage.length) if write_outage else "",
        doubted=doubted_in(results) if results.valid == "unknown" else [],
        bugs=bugs,
        options=applied_settings(spec),
        command=applied_command(spec),
        **values,
    )


def _page_notes(spec: Mapping[str, Any], results: Results, *, story_leads: bool) -> Iterator[Note]:
    if results.stage != "judged":
        yield Note("not checked", "The run ended before its history was checked. Run: quorumquake check.")
    if bug := BUGS.get(str(spec.get("bug"))):
        is_bank = results.workload == "bank"  # ``bug.expects`` names only the anomalies of the bank
        names = [anomaly.name for anomaly in (*results.anomalies(), *results.accepted())]
        found = [name for name in names if name in bug.expects or not is_bank]
        missing = f"was not found. Expected: {either(bug.expects)}" if is_bank else "was not found"
        outcome = f"was found: {found[0]}" if found else missing
        yield Note("planted bug", f"{bug.name}. {bug.summary} Seen in {bug.seen_in}. It {outcome}.")
    if results.incidents or story_leads:  # otherwise the summary has it
        for verdict in results.verdicts:
            if verdict.checker in CLIENT_CHECKERS and verdict.valid is not True:
                yield Note("client library", "" if Doubt.NOT_READ_BACK in verdict.doubts else verdict.note)
