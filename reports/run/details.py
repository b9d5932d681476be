"""The outcome of a run or a check in full, as text for a terminal."""

import shlex
from collections.abc import Mapping, Sequence
from operator import itemgetter
from pathlib import Path
from typing import Final

from quorumquake.checkers.client_library import CLIENT_LIBRARY
from quorumquake.checkers.library.blame import CLIENT_DAMAGE
from quorumquake.checkers.models import weakest_broken
from quorumquake.checkers.run.stats import NOTABLE_NS
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.text import (
    count,
    duration,
    either,
    instant,
    length,
    listed,
    lower_first,
    printable,
)
from quorumquake.harness.core.verdict import Validity, code_of
from quorumquake.harness.history.kept_data import describe_kept_data
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.server_exits import equal_failures
from quorumquake.harness.records.leaders import LeaderChange
from quorumquake.harness.records.results import Results
from quorumquake.reports.epochs.words import epoch_lines
from quorumquake.reports.run.anomaly_text import (
    LONGEST_NOTE,
    LONGEST_TEXT,
    add_anomalies,
    add_broken_rules,
    add_story,
)
from quorumquake.reports.servers.leaders import leader_moves, leader_terms, leaders_words
from quorumquake.reports.stalls.words import probe_sentences
from quorumquake.reports.statistics.overview import Overview
from quorumquake.reports.story.model import Story
from quorumquake.reports.story.summary import beside_story, leads
from quorumquake.reports.terminal.text_page import MARGIN, NBSP, Page
from quorumquake.reports.upgrade.words import upgrade_lines
from quorumquake.reports.words.advisory import finding_sentence
from quorumquake.reports.words.faults import (
    earlier_outage_words,
    has_other_length,
    outage_faults,
    untabled_outage,
    write_outage_words,
)
from quorumquake.reports.words.known_matches import entries_of
from quorumquake.reports.words.leading import with_leading_first
from quorumquake.reports.words.model_table import as_text, boundary_words, promised, read_levels, scope_words
from quorumquake.reports.words.reach import missed_line, reach_lines
from quorumquake.reports.words.release_bugs import KNOWN_BUGS, bugs_line, builds_of
from quorumquake.reports.words.verdicts import (
    assumption_words,
    describe_anomaly,
    describe_equal,
    exits_in,
    fault_counts,
    headline,
    incident_summary,
    incident_words,
    leading_anomaly,
    left_out_words,
    modes_used,
    note_of,
    reading_words,
    request_counts,
    served_words,
    summary,
)

_LOG_LINE: Final = 600  # characters of a line from the log of a server
_STATES: Final[Mapping[Validity, str]] = frozendict({False: "anomaly", "unknown": "unknown", True: "valid"})


def run_text(
    results: Results,
    seen: Overview,
    *,
    leaders: Sequence[LeaderChange] = (),
    report: Path | None = None,
    run: Path | None = None,
    replay_options: Sequence[str] = (),
    story: Story | None = None,
) -> str:
    """Return the outcome of a run, with the paths of its report and of its folder if it has them."""
    page = Page()
    results = beside_story(results, story)
    page.verdict(f"{headline(results)} {_exit_code(results)}", code_of(results.valid))
    page.add(summary(results, seen, names_faults=False))  # they have an entry below
    page.add(left_out_words(results.left_out or ()))
    page.add(missed_line(results))
    add_story(page, story)
    add_anomalies(page, results, "the report explains" if report else "", has_story=leads(story, results))
    page.blank()
    add_broken_rules(page, results)
    _add_known(page, results)
    if results.exceeds_assumptions:
        page.add("The faults exceeded what the system promises to survive: an anomaly is expected and shows no defect.")
    if results.interrupted:
        page.add("The run was interrupted. The verdict is about what was recorded until then.")
    _add_warnings(page, results)
    if run and (builds := builds_of(RunFolder(run))):
        page.entry(KNOWN_BUGS, bugs_line(builds))
    _add_operations(page, (seen.ok, seen.fail, seen.info), seen)
    for name, words in zip(("epochs", "old data"), epoch_lines(results), strict=False):
        page.entry(name, words)
    page.entry("faults", fault_counts(seen.faults))
    for number, words in enumerate(upgrade_lines(results)):
        page.entry("" if number else "upgrade", words)
    for name, words in filter(itemgetter(1), (("requests", request_counts(results)), ("modes", modes_used(results)))):
        page.entry(name, words)
    _add_availability(page, results, seen, leaders)
    _add_reach(page, results)
    _add_advisories(page, results)
    _add_exits(page, results)
    _add_client(page, results)
    _add_checkers(page, results)
    _add_boundary(page, results.models, promised(results))
    page.add(scope_words(results), indent=MARGIN)
    for number, (reads, words) in enumerate(read_levels(results).items()):
        page.entry("" if number else "levels", f"{reads}: {words}")
    if report:
        page.verbatim("report", str(report))
    if run:
        _add_run_folder(page, run, replay_options)
    return page.text()


def _add_reach(page: Page, results: Results) -> None:
    """Add what the probes have verified, and what the servers did."""
    for number, sentence in enumerate(probe_sentences(results) if results.valid is True else ()):
        page.entry("" if number else "probes", sentence)
    for number, words in enumerate(reach_lines(results)):
        page.entry("" if number else "reached", words)


def _add_advisories(page: Page, results: Results) -> None:
    """Add what each advisory check has judged, and its findings that the page does not show elsewhere."""
    reported = results.only_reported()
    for advisory in results.advisories():
        page.entry(advisory.check, advisory.totals)
        for finding in advisory.found:
            if finding in reported and not finding.rule:
                page.entry("", finding_sentence(finding))


def _add_run_folder(page: Page, run: Path, replay_options: Sequence[str]) -> None:
    page.verbatim("run", str(run))
    page.verbatim("replay", command_text("replay", str(run), *replay_options))
    if data := describe_kept_data(RunFolder(run), str(run)):
        page.verbatim("data", data)


def file_text(file: str, results: Results, outcomes: tuple[int, int, int] | None = None) -> str:
    """Return the outcome of the check of a history file. ``outcomes`` counts its ok, fail and info operations."""
    page = Page()
    results = with_leading_first(results)
    page.verdict(f"{printable(file, 500)}: {_file_headline(results)} {_exit_code(results)}", code_of(results.valid))
    page.add(incident_summary(results) if incident_words(results) else "")
    add_anomalies(page, results, "--format json explains")
    page.blank()
    if results.models:
        for line in as_text(results.models):
            page.add(line, indent=2)
        page.blank()
        _add_boundary(page, results.models)
    _add_known(page, results)
    _add_warnings(page, results)
    if reading := reading_words(results):
        page.entry("read", printable(reading, LONGEST_TEXT))
    if results.reading and results.reading.columns:
        page.verbatim("columns", f"--columns {shlex.quote(results.reading.columns)}")
    if outcomes is not None:
        _add_operations(page, outcomes)
    _add_checkers(page, results)
    return page.text()


def _exit_code(results: Results) -> str:
    return f"(exit code {results.exit_code})".replace(" ", NBSP)


def _file_headline(results: Results) -> str:
    what = f"{results.kind or results.workload} history".lstrip()
    asked = listed(results.asked)
    if results.valid is True:
        beyond = weakest_broken(results.models)
        but = f", but not {either(beyond)}" if beyond else ""
        return f"{what}, {asked or 'no anomaly found'}{but}{assumption_words(results)}"
    if results.valid == "unknown":
        return f"{what}, {f'{asked}: ' if asked else ''}unknown"
    broken = [model for model in results.asked if results.models.get(model) is False]
    headings = dict.fromkeys(lower_first(describe_anomaly(anomaly.name)[0]) for anomaly in results.anomalies())
    if not broken:
        return f"{what}, anomalies found: {incident_words(results) or listed(list(headings))}"
    missing = f"not {either(broken)}"
    why = incident_words(results) or next(iter(headings), missing)
    return f"{what}, {missing}" if why == missing else f"{what}, {missing}: {why}"


def _add_known(page: Page, results: Results) -> None:
    """Add the anomalies that ``--known`` accepts to the page, with examples, and warnings about its entries."""
    entries = entries_of([results.known])
    for entry in entries:
        if entry.covers:
            page.entry("known", f"{entry.name}: {entry.words(1)}")
            page.add(entry.example, indent=MARGIN)
    for warning in filter(None, (entry.warning() for entry in entries)):
        page.add(f"warning: {warning}", style="yellow")
    if any(entry.covers for entry in entries):
        page.blank()


def _add_warnings(page: Page, results: Results) -> None:
    for warning in results.warnings:
        page.add(f"warning: {printable(warning, LONGEST_NOTE)}", style="yellow")


def _add_operations(page: Page, outcomes: tuple[int, int, int], seen: Overview | None = None) -> None:
    ok, fail, info = outcomes
    share = f" ({seen.info_share:.0%})" if seen and seen.much_info else ""
    took = f" in {length(seen.duration_ns)}" if seen else ""
    page.entry("operations", f"{sum(outcomes):,}{took}: {ok:,} ok, {fail:,} fail, {info:,} info{share}")


def _add_availability(page: Page, results: Results, seen: Overview, leaders: Sequence[LeaderChange]) -> None:
    """Add how long the cluster served, and the longest outages, slowest recovery and changes of leaders, if any."""
    if words := write_outage_words(untabled_outage(results), seen.causes):
        page.entry("writes", f"the longest outage took {words}")
        page.add(earlier_outage_words(results), indent=MARGIN)
    if seen.served_share is not None:
        page.entry("served", served_words(seen.served_share))
    if seen.longest_outage is not None and seen.outages:
        outage = seen.longest_outage
        cause = f" ({outage_faults(outage)})" if outage.faults or outage.last else ""
        took = "for a time" if has_other_length(outage, results) else f"for {duration(outage.length)}"
        page.entry("outage", f"no operation succeeded {took}, from {instant(outage.begin)} on{cause}")
    recoveries = [(fault.recovery.last_ns or 0, fault) for fault in seen.faults if fault.recovery]
    slowest, fault = max(recoveries, key=lambda entry: entry[0], default=(0, None))
    if fault is not None and slowest > NOTABLE_NS:
        never = max(other.recovery.failed for other in seen.faults if other.recovery)
        words = f"succeeded again within {duration(slowest)} after a fault (slowest: {printable(fault.kind, 20)})"
        but = f", but after one, {count(never, 'client')} never did"
        page.entry("recovery", f"clients {words}{but}" if never else f"every client {words}")
    if moves := leader_moves(leader_terms(leaders), seen.causes):
        page.entry("leaders", f"{count(len(moves), 'change')}: {leaders_words(moves)}")


def _add_exits(page: Page, results: Results) -> None:
    """Add each group of equal unexpected exits of servers, with lines of the log if the server did not recover."""
    for equal in equal_failures(exits_in(results)):
        lines = [] if equal[0].recovered else equal[0].evidence
        page.entry("server", f"{printable(describe_equal(equal), LONGEST_NOTE)}{'. The log:' if lines else ''}")
        for line in lines:
            page.add(printable(line, _LOG_LINE), indent=MARGIN)


def _add_client(page: Page, results: Results) -> None:
    """Add each kind of mistake of a driver's library that is not explained above, and a failed driver's last lines."""
    found = [
        anomaly for verdict in results.verdicts if verdict.checker == CLIENT_LIBRARY for anomaly in verdict.anomalies
    ]
    for anomaly in found:
        if anomaly.lines or (anomaly.name != CLIENT_DAMAGE and anomaly != leading_anomaly(results)):
            page.entry(
                "client", printable(anomaly.explanation, LONGEST_NOTE) + (" Its last lines:" if anomaly.lines else "")
            )
        for line in anomaly.lines or ():
            page.add(printable(line, _LOG_LINE), indent=MARGIN)


def _add_checkers(page: Page, results: Results) -> None:
    """Add the checkers by their verdict, each with its note."""
    name = "checkers"
    for state, word in _STATES.items():
        checkers = [
            printable(verdict.checker, 60)
            + (f" ({printable(note, LONGEST_NOTE)})" if (note := note_of(verdict)) else "")
            for verdict in results.verdicts
            if verdict.valid == state
        ]
        if checkers:
            page.entry(name, f"{word}: {', '.join(checkers)}")
            name = ""


def _add_boundary(page: Page, models: Mapping[str, Validity], promises: Sequence[str] = ()) -> None:
    """Add which consistency models hold and which are broken."""
    for state, words in boundary_words(models, promises).items():
        page.entry(state, words)
