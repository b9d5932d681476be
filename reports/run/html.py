"""The report of a run or a history: one HTML file that loads nothing. Only its timeline needs a script.

The system under test made the values of operations, so they may be hostile. Every value passes ``printable`` and the
template's escaping, and the page forbids itself to load anything, and to run any script but its own.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from quorumquake.checkers.client_library import CLIENT_CHECKERS
from quorumquake.checkers.crowding import doubted_in
from quorumquake.checkers.models import is_model
from quorumquake.checkers.run.outline import LongHistory
from quorumquake.cluster.sim.bugs.catalogue import BUGS
from quorumquake.harness.config.cluster_choice import parse_cluster
from quorumquake.harness.config.output_kinds import PAGE
from quorumquake.harness.core.text import either
from quorumquake.harness.core.verdict import Doubt, code_of
from quorumquake.harness.history.epoch_folder import EpochFolder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import REPORT, RunFolder, write_whole
from quorumquake.harness.records.leaders import LeaderChange
from quorumquake.harness.records.results import Results
from quorumquake.harness.stored.formats import Content
from quorumquake.harness.stored.results import RESULTS_FILE
from quorumquake.harness.stored.spec import SPEC_FILE
from quorumquake.harness.system.tuning import no_garbage_collection
from quorumquake.reports.document.model import Block, Fact, Note, Paragraph, Section, Text
from quorumquake.reports.document.page import blocks_html, own_report_sections, verdict_html
from quorumquake.reports.pages.bug_links import recognitions_in
from quorumquake.reports.pages.render import render_page
from quorumquake.reports.run.body import Run, body_of, threads_of
from quorumquake.reports.run.document import added_sections
from quorumquake.reports.run.facts import faults_fact, operations_fact
from quorumquake.reports.run.notes import warning_notes
from quorumquake.reports.run.story import build_story
from quorumquake.reports.servers.leaders import read_leaders
from quorumquake.reports.servers.node_logs import NodeLogs
from quorumquake.reports.servers.series import read_series, series_notes
from quorumquake.reports.stalls.words import probe_sentences
from quorumquake.reports.statistics.overview import Overview, overview
from quorumquake.reports.story.summary import beside_story, leads
from quorumquake.reports.words.advisory import title_of
from quorumquake.reports.words.faults import untabled_outage
from quorumquake.reports.words.leading import with_leading_first
from quorumquake.reports.words.reach import missed_line
from quorumquake.reports.words.release_bugs import KNOWN_BUGS
from quorumquake.reports.words.run_facts import applied_command, applied_settings, run_facts
from quorumquake.reports.words.verdicts import headline, left_out_words, reading_words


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
    leaders, logs = read_leaders(folder), NodeLogs.open(folder)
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
    seen = overview(history, threads_of(spec))
    story = build_story(folder, results, history)
    has_span = not isinstance(history, LongHistory) and history.n  # the page of an epoch shows only its own time
    series = read_series(folder, *(history.time[[0, -1]].tolist() if has_span else ()))
    log_links = logs.links(page or folder.report) if logs and folder else {}
    return _render(Run(results, history, spec, seen, story, series, leaders, logs, folder), facts or {}, log_links)


def _render(run: Run, facts: Mapping[str, str], log_links: Mapping[str, str]) -> str:
    results, spec, seen, story = run.results, run.spec, run.seen, run.story
    body = body_of(run)
    sections = added_sections(results, run.folder, seen) if run.folder else []
    bugs = recognitions_in(results)
    story_leads = leads(story, results)
    results = beside_story(results, story)
    notes = [*_page_notes(spec, results, sections, story_leads=story_leads), *warning_notes(results, seen)]
    return render_page(
        "run/page",
        headline(results),
        code_of(results.valid),
        subject=f"{results.workload} workload" if results.workload else f"{results.kind} history",
        write=partial(blocks_html, bugs=bugs),
        state=verdict_html,
        facts=facts,
        spec=spec,
        results=results,
        seen=seen,
        bugs=bugs,
        story=story,
        story_leads=story_leads,
        anchors={section.anchor for section in sections},
        write_outage=untabled_outage(results),
        opening=[*notes, *series_notes(run.series), *_totals(results, seen, body["length_ns"])],
        doubted=doubted_in(results) if results.valid == "unknown" else [],
        models={model: valid for model, valid in results.models.items() if is_model(model)},
        open_sections=[*(section for section in sections if section.fold == "open"), *own_report_sections(bugs)],
        other_sections=[section for section in sections if section.fold != "open"],
        probes=probe_sentences(results),
        log_links=log_links,
        is_simulated=parse_cluster(str(spec.get("cluster"))).simulated,
        options=applied_settings(spec),
        command=applied_command(spec),
        **body,
    )


def _page_notes(
    spec: Mapping[str, Any], results: Results, sections: Sequence[Section], *, story_leads: bool
) -> Iterator[Block]:
    """Yield what the verdict does not cover, and links to the sections that qualify it."""
    yield Paragraph(left_out_words(results.left_out or ()), is_caption=True)
    yield Paragraph(missed_line(results), is_caption=True)
    for section in sections:
        if section.anchor == "release-bugs" and results.valid is True:
            yield Note(KNOWN_BUGS, [f"{section.gist} ", Text("See the list.", link="#release-bugs")])
    for advisory in results.advisories():
        if titles := ", ".join(dict.fromkeys(map(title_of, advisory.found))):
            yield Note(advisory.check, [f"{titles}. ", Text("See the evidence.", link=f"#{advisory.check}")])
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


def _totals(results: Results, seen: Overview, length_ns: int) -> Iterator[Fact]:
    yield Fact("read", reading_words(results))
    yield operations_fact(seen, length_ns)
    if seen.faults:
        yield faults_fact(seen)
    yield Fact("incidents", str(len(results.incidents) or ""))
    yield Fact("exit code", str(int(results.exit_code)))
