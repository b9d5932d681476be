"""The first screen of a run: its verdict, what qualifies that, and what the run has tested."""

import contextlib
import re
from collections import Counter
from collections.abc import Sequence
from typing import Final

from quorumquake.checkers.client_library import CLIENT_CHECKERS
from quorumquake.checkers.incidents.gist import after_gist
from quorumquake.checkers.invariants import MEASURED
from quorumquake.checkers.run.coverage import Coverage
from quorumquake.checkers.stalls.checker import NAME as PROGRESS
from quorumquake.checkers.stalls.checker import UNJUDGED
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.op import STORM
from quorumquake.harness.core.text import count, duration, length
from quorumquake.harness.history.kept_data import read_kept_data
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.reach import ROWS
from quorumquake.harness.records.results import Results
from quorumquake.reports.campaigns.findings import add_known_notices
from quorumquake.reports.epochs.words import EPOCHS
from quorumquake.reports.run.warnings import warnings_of
from quorumquake.reports.statistics.overview import Overview
from quorumquake.reports.story.model import Story
from quorumquake.reports.story.summary import beside_story, leads, story_entries
from quorumquake.reports.table.section import Selects
from quorumquake.reports.terminal.first_screen import COLUMNS, FirstScreen, fault_totals, fit, some_of
from quorumquake.reports.upgrade.words import anomaly_words, steps_in, upgrade_lines
from quorumquake.reports.words.advice import advice_on
from quorumquake.reports.words.advisory import reported_notice
from quorumquake.reports.words.blame import origin_words
from quorumquake.reports.words.faults import has_other_length, in_force_words, untabled_outage, write_outage_words
from quorumquake.reports.words.known_matches import entries_of
from quorumquake.reports.words.leading import leading
from quorumquake.reports.words.model_table import boundary
from quorumquake.reports.words.reach import event_count, unseen_words
from quorumquake.reports.words.release_bugs import KNOWN_BUGS, bugs_line, builds_of
from quorumquake.reports.words.run_facts import tested_build
from quorumquake.reports.words.verdicts import (
    assumption_words,
    assumptions,
    coincidence_words,
    headline,
    incident_sentences,
    incident_words,
    leading_anomaly,
    note_of,
    served_words,
)

_WARNING_LINES: Final = frozendict({"warning": 4, "server": 2})
_BESIDE_PANIC: Final = re.compile(r'^.*?\[FATAL\] (?:\[[\w.]+:\d+\] )?|\[context="[^"]*"\] ')


def run_screen(
    results: Results,
    seen: Overview,
    folder: RunFolder,
    *,
    replay_options: Sequence[str] = (),
    story: Story | None = None,
    untested: Sequence[str] = (),
    is_report_stale: bool = False,
) -> str:
    """Return the outcome of a run in short.

    ``untested`` has up to two phrases on what its plan has left out. If the report is missing, the screen has the
    command that writes it. It names no report for results that were not stored (``is_report_stale``).
    """
    results = beside_story(results, story)
    title = headline(results)
    assumed = assumptions(results) if len(fit(title, COLUMNS, 3)) > 2 else []  # the exit code may need the third line
    if assumed:
        title = f"{title.removesuffix(assumption_words(results))}; with {count(len(assumed), 'assumption')}"
    screen = FirstScreen(title, ExitCode(results.exit_code))
    for phrase in assumed:
        screen.notice("assumed", phrase)
    if results.anomalies() and results.valid is not True:
        _add_incident(screen, results, story)
    if results.valid == "unknown":
        _add_reasons(screen, results)
    _add_findings(screen, results)
    _add_warnings(screen, results)
    screen.notice(KNOWN_BUGS, bugs_line(builds_of(folder)), 2)
    _add_tested(screen, results, seen, folder)
    if results.valid is True:
        _add_untested(screen, results, untested)
    command = command_text("report", str(folder.path))
    if not is_report_stale:
        screen.verbatim("report", str(folder.report) if folder.report.exists() else command)
    if results.valid is not True:
        _add_commands(screen, folder, replay_options)
    return screen.text()


def _add_incident(screen: FirstScreen, results: Results, story: Story | None) -> None:
    """Add the details of the leading incident that the headline omits. Take them from the story if there is one."""
    incident, anomaly = leading(results).incident, leading_anomaly(results)
    if story and leads(story, results):
        entries = {name: text for name, text in story_entries(story) if name}
        if story.crash:  # the headline has the story's sentence
            screen.incident("message", _BESIDE_PANIC.sub("", story.crash.panic), 4)
            del entries["finding"]
        for name, text in entries.items():
            is_list = name in ("observed", "our faults")
            screen.incident(name, text, 2 if is_list else 3, may_grow=is_list)
    elif incident and incident_words(results):
        screen.incident("incident", " ".join(incident_sentences(results)), 5)
        screen.incident("context", coincidence_words(incident))
    else:
        screen.incident("incident", after_gist(anomaly), 6)
        screen.incident("context", in_force_words(anomaly))
    screen.notice("upgrade", anomaly_words(anomaly, results))


def _add_reasons(screen: FirstScreen, results: Results) -> None:
    """Add why the verdict is unknown, and what to do."""
    reasons = [
        reason
        for verdict in results.verdicts
        if verdict.valid == "unknown"
        for reason in _reasons_of(verdict.checker, note_of(verdict))
    ]
    for reason in reasons or ["no checker reached a verdict"]:
        screen.notice("why", reason)
    blames_client = any(verdict.checker in CLIENT_CHECKERS and verdict.counts for verdict in results.verdicts)
    for advice in advice_on(results.doubts(), blames_client=blames_client, is_interrupted=results.interrupted):
        screen.incident("next", advice, 2)


def _reasons_of(checker: str, note: str) -> list[str]:
    if checker == Coverage.name and note:
        return note.split("; ")
    return [f"{checker}: {note}" if note else f"the checker {checker} reached no verdict"]


def _add_findings(screen: FirstScreen, results: Results) -> None:
    """Add each kind of anomaly, each finding that is only reported, and each accepted bug."""
    anomalies = results.anomalies()
    label = "tolerated" if results.valid is True else "found"  # by the promised model, or by --client-anomalies
    totals = results.counts()
    recognised = Counter((anomaly.name, anomaly.recognised) for anomaly in anomalies if anomaly.recognised)
    matched = Counter[str]()
    for (name, match), number in recognised.items():
        screen.notice(label, f"{number:,} {name}; this {match.brief}", 2)
        matched[name] += number
    others = [f"{total - matched[name]:,} {name}" for name, total in totals.items() if total > matched[name]]
    screen.notice(label, some_of(others, "also " if recognised else ""))
    for finding in results.only_reported():
        screen.notice("reported", reported_notice(finding, results), 2)
    add_known_notices(screen, entries_of([results.known]))


def _add_warnings(screen: FirstScreen, results: Results) -> None:
    """Add everything else that qualifies the verdict."""
    screen.notice("stopped" if results.stopped_early else "error", results.failure, 4)
    screen.notice("origin", origin_words(results).strip())
    if results.interrupted:
        screen.notice("warning", "The run was interrupted; the verdict covers what it recorded.")
    for warning in warnings_of(results):
        screen.notice(warning.name, warning.text, _WARNING_LINES.get(warning.name, 3))


def _add_tested(screen: FirstScreen, results: Results, seen: Overview, folder: RunFolder) -> None:
    """Add what the run has tested, and how hard."""
    epochs = results.details_of(EPOCHS).get("epochs")
    subject = [results.workload, tested_build(folder), count(epochs, "epoch") if epochs else ""]
    screen.fact("tested", ", ".join(filter(None, subject)), 1)
    share = f" ({seen.info_share:.0%})" if seen.much_info else ""
    outcomes = f"{seen.ok:,} ok, {seen.fail:,} fail, {seen.info:,} info{share}"
    screen.fact("operations", f"{seen.operations:,} in {length(seen.duration_ns)}: {outcomes}")
    verified = Counter(fault.kind for fault in seen.faults if fault.verified)
    screen.fact("faults", fault_totals(verified, len(seen.faults) - verified.total()) if seen.faults else "none")
    screen.fact(STORM, results.details_of(STORM).get(MEASURED, ""))
    if selects := Selects.of(results):
        screen.fact("selects", selects.totals())
    screen.optional("upgrade", upgrade_lines(results)[0] if steps_in(results) else "")
    if words := write_outage_words(untabled_outage(results), seen.causes):
        screen.fact("writes", f"the longest outage took {words}")
    if seen.served_share is not None:
        outage = seen.longest_outage if seen.outages else None
        is_other = outage is not None and not has_other_length(outage, results)
        longest = f"; no operation succeeded for up to {duration(outage.length)}" if outage and is_other else ""
        screen.optional("served", served_words(seen.served_share) + longest)
    if results.reach:
        events = [event_count(row, times) for row in ROWS if (times := results.reach.counts.get(row))]
        screen.optional("reached", some_of(events))
    for advisory in results.advisories():
        screen.optional(advisory.check, "" if advisory.why_unjudged else advisory.totals)
    if results.valid is True:
        apart = ", apart from the lost transfers" if results.lost_in_disaster() else ""
        screen.fact("holds", some_of(boundary(results.models).get("holds", []), after=apart))


def _add_untested(screen: FirstScreen, results: Results, untested: Sequence[str]) -> None:
    """Add what a valid verdict says nothing about."""
    screen.fact("not tested", some_of(results.left_out or (), after=", for lack of time; raise --time-limit"))
    for phrase in untested[:2]:
        screen.fact("not tested", phrase)
    if selects := Selects.of(results):
        screen.fact("not tested", selects.untested())
    screen.fact("not judged", results.details_of(PROGRESS).get(UNJUDGED, ""))
    screen.fact("not seen", unseen_words(results.reach) if results.reach else "")


def _add_commands(screen: FirstScreen, folder: RunFolder, replay_options: Sequence[str]) -> None:
    run = str(folder.path)
    screen.verbatim("replay", command_text("replay", run, *replay_options))
    with contextlib.suppress(UsageError):  # the report says that the index of the data is damaged
        if (kept := read_kept_data(folder)) and not kept.why_not:
            screen.verbatim("kept data", kept.restore_command(run))
