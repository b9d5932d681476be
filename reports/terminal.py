"""The outcome of a run or a check as text for a terminal, or as JSON for programs."""

from __future__ import annotations

import shlex
import textwrap
from collections.abc import Mapping, Sequence
from operator import itemgetter
from pathlib import Path
from typing import Final

import msgspec
from rich.console import Console
from rich.table import Table
from rich.text import Text

from quorumquake.checkers.client_library import CLIENT_LIBRARY
from quorumquake.checkers.library.blame import CLIENT_DAMAGE
from quorumquake.checkers.models import VISIBLE, weakest_broken
from quorumquake.checkers.run.stats import NOTABLE_NS
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import (
    count,
    duration,
    either,
    escaped,
    instant,
    length,
    listed,
    lower_first,
    printable,
)
from quorumquake.harness.core.verdict import Anomaly, Incident, Results, Validity, code_of
from quorumquake.harness.history.kept_data import describe_kept_data
from quorumquake.harness.history.leaders import LeaderChange
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.server_exits import equal_failures
from quorumquake.reports.console import as_json
from quorumquake.reports.epoch_words import epoch_lines
from quorumquake.reports.fault_wording import in_force_words, outage_faults
from quorumquake.reports.known import entries_of
from quorumquake.reports.leaders import leader_moves, leader_terms, leaders_words
from quorumquake.reports.leading import leading, with_leading_first
from quorumquake.reports.model_table import as_text, boundary, boundary_words, promised, read_levels, sql_levels
from quorumquake.reports.reach import missed_line, reach_lines
from quorumquake.reports.rules import rule_heading, rule_remarks, rule_sentence, rule_totals
from quorumquake.reports.statistics import Overview
from quorumquake.reports.story.model import Story
from quorumquake.reports.story.summary import beside_story, leads, story_entries
from quorumquake.reports.upgrade import anomaly_words, placed, upgrade_lines
from quorumquake.reports.wording import (
    anomaly_counts,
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
    split_explanation,
    summary,
)

_PIPED_WIDTH: Final = 100
_MARGIN: Final = 12  # columns of the names before entries
_LINE: Final = 3_000  # characters of a path or a command, which are never wrapped
_TEXT: Final = 4_000  # characters of an explanation
_NOTE: Final = 600  # characters of a warning or a checker's note
_INCIDENTS: Final = 4  # that are listed after the first one
_EDGES: Final = 8  # of a cycle that are shown
_PLACES: Final = 4  # anomalies of one name whose operations are listed
_PARTIES: Final = 8  # operations of one anomaly that are listed
_LOG_LINE: Final = 600  # characters of a line from the log of a server
_STYLES: Final = {ExitCode.VALID: "bold green", ExitCode.ANOMALY: "bold red"}
_STATES: Final[Mapping[Validity, str]] = {False: "anomaly", "unknown": "unknown", True: "valid"}
_NBSP: Final = "\N{NO-BREAK SPACE}"


class Page:
    """Collects text as wide as the terminal on standard output, in colours if it has them, without control characters.

    Rich decides on both: it honours ``NO_COLOR``, ``FORCE_COLOR``, ``COLUMNS`` and ``TERM=dumb``. In a pipe or a file
    the text is plain and at most 100 columns wide.
    """

    def __init__(self) -> None:
        self._console = Console(highlight=False)
        self._width = self._console.width if self._console.is_terminal else _PIPED_WIDTH
        self._console.begin_capture()

    def add(self, text: str, indent: int = 0, style: str = "") -> None:
        """Add a paragraph. A no-break space keeps two words on one line and is printed as a space."""
        for line in self._wrap(text, indent):
            self._print(Text(line, style))

    def verdict(self, text: str, code: ExitCode) -> None:
        """Add a headline in the colour of the verdict that has this exit code."""
        self.add(text, style=_STYLES.get(code, "bold yellow"))

    def blank(self) -> None:
        """Add a blank line."""
        self._print(Text())

    def entry(self, name: str, text: str) -> None:
        """Add ``name:`` and the text beside it."""
        first, *rest = self._wrap(text, _MARGIN) or [""]
        self._print(self._named(name, first[_MARGIN:]))
        for line in rest:
            self._print(Text(line))

    def verbatim(self, name: str, text: str) -> None:
        """Add an entry to copy, a path or a command: it stays on one line, whatever its length."""
        self._print(self._named(name, printable(text, _LINE)))

    def table(self, rows: Sequence[Sequence[str]]) -> None:
        """Add columns without a head. A long cell goes on in its own column."""
        grid = Table.grid(padding=(0, 1))
        for position in range(len(rows[0])):
            grid.add_column(justify="left" if position else "right", overflow="fold")
        for row in rows:
            grid.add_row(*(Text(printable(cell, _LINE)) for cell in row))
        for line in self._console.render_lines(grid, self._console.options.update_width(self._width - 2), pad=False):
            self._print(Text(f"  {''.join(segment.text for segment in line)}".rstrip()))

    def text(self) -> str:
        """End the page and return it."""
        return self._console.end_capture()

    def _named(self, name: str, text: str) -> Text:
        return Text.assemble((f"{name and name + ':':<{_MARGIN}}", "dim"), text)

    def _wrap(self, text: str, indent: int) -> list[str]:
        text = printable(text, len(text))  # a newline in a name must not begin a line that looks like a verdict
        margin = " " * indent
        wrapper = textwrap.TextWrapper(
            max(self._width, indent + 20),
            initial_indent=margin,
            subsequent_indent=margin,
            break_long_words=False,
            break_on_hyphens=False,
        )
        return [line.replace(_NBSP, " ") for line in wrapper.wrap(text)]

    def _print(self, line: Text) -> None:
        self._console.print(line, soft_wrap=True)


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
    _add_story(page, story)
    _add_anomalies(page, results, "the report explains" if report else "", has_story=leads(story, results))
    page.blank()
    _add_broken_rules(page, results)
    _add_known(page, results)
    if results.exceeds_assumptions:
        page.add("The faults exceeded what the system promises to survive: an anomaly is expected and shows no defect.")
    if results.interrupted:
        page.add("The run was interrupted. The verdict is about what was recorded until then.")
    _add_warnings(page, results)
    _add_operations(page, (seen.ok, seen.fail, seen.info), seen)
    for name, words in zip(("epochs", "old data"), epoch_lines(results), strict=False):
        page.entry(name, words)
    page.entry("faults", fault_counts(seen.faults))
    for number, words in enumerate(upgrade_lines(results)):
        page.entry("" if number else "upgrade", words)
    for name, words in filter(itemgetter(1), (("requests", request_counts(results)), ("modes", modes_used(results)))):
        page.entry(name, words)
    _add_availability(page, seen, leaders)
    _add_reach(page, results)
    _add_exits(page, results)
    _add_client(page, results)
    _add_checkers(page, results)
    _add_boundary(page, results.models, promised(results))
    for number, (reads, words) in enumerate(read_levels(results).items()):
        page.entry("" if number else "levels", f"{reads}: {words}")
    if report:
        page.verbatim("report", str(report))
    if run:
        _add_run_folder(page, run, replay_options)
    return page.text()


def _add_reach(page: Page, results: Results) -> None:
    """Add what the servers did, and how much of it the rules have checked."""
    for number, words in enumerate(reach_lines(results)):
        page.entry("" if number else "reached", words)
    if results.rules:
        page.entry("rules", rule_totals(results.rules))


def _add_run_folder(page: Page, run: Path, replay_options: Sequence[str]) -> None:
    page.verbatim("run", str(run))
    page.verbatim("replay", shlex.join(["quorumquake", "replay", str(run), *replay_options]))
    if data := describe_kept_data(RunFolder(run), str(run)):
        page.verbatim("data", data)


def file_text(file: str, results: Results, outcomes: tuple[int, int, int] | None = None) -> str:
    """Return the outcome of the check of a history file. ``outcomes`` counts its ok, fail and info operations."""
    page = Page()
    results = with_leading_first(results)
    page.verdict(f"{printable(file, 500)}: {_file_headline(results)} {_exit_code(results)}", code_of(results.valid))
    page.add(incident_summary(results) if incident_words(results) else "")
    _add_anomalies(page, results, "--format json explains")
    page.blank()
    if results.models:
        for line in as_text(results.models):
            page.add(line, indent=2)
        page.blank()
        _add_boundary(page, results.models)
    _add_known(page, results)
    _add_warnings(page, results)
    if reading := reading_words(results):
        page.entry("read", printable(reading, _TEXT))
    if results.reading and results.reading.columns:
        page.verbatim("columns", f"--columns {shlex.quote(results.reading.columns)}")
    if outcomes is not None:
        _add_operations(page, outcomes)
    _add_checkers(page, results)
    return page.text()


def _exit_code(results: Results) -> str:
    return f"(exit code {results.exit_code})".replace(" ", _NBSP)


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


def _add_story(page: Page, story: Story | None) -> None:
    if story and story.has_evidence:
        page.blank()
        for name, text in story_entries(story):
            page.entry(name, printable(text, _TEXT))


def _add_anomalies(page: Page, results: Results, elsewhere: str, *, has_story: bool = False) -> None:
    """Explain the leading anomaly and list the operations of the others, which are explained ``elsewhere``.

    With ``has_story``, a story above has introduced that anomaly, and has named the faults that matter.
    """
    found = results.anomalies()
    if all(each.rule for each in found):  # broken rules have their own entries
        return
    page.blank()
    first = leading_anomaly(results)
    if has_story:
        page.add("The proof:")
    elif incident_words(results):
        title = "An anomaly of this incident" if results.incidents[0].proof else "The first anomaly"
        page.add(f"{title}: {lower_first(describe_anomaly(first.name)[0])}")
    _add_explanation(page, first)
    page.add("" if has_story else in_force_words(first), indent=2)
    page.add(anomaly_words(first, results), indent=2)
    _add_other_incidents(page, results.incidents[1:] if leading(results).incident else results.incidents)
    if len(found) == 1:
        return
    page.blank()
    more = f" ({elsewhere} {len(found)} of {sum(results.counts().values()):,})" if elsewhere else ""
    page.add(f"All anomalies, by the indices of their operations{more}:")
    for name, number in results.counts().items():
        places = [_place(anomaly) for anomaly in found if anomaly.name == name and anomaly.ops][:_PLACES]
        if 0 < len(places) < number:
            places.append("...")
        where = f": {'; '.join(places)}" if places else ""
        page.add(f"{anomaly_counts({name: number})}{where}", indent=2)


def _place(anomaly: Anomaly) -> str:
    ops = " ".join(map(str, anomaly.ops[:_PARTIES]))
    if len(anomaly.ops) > _PARTIES:
        ops += " ..."
    return f"{ops} in epoch {anomaly.epoch}" if isinstance(anomaly.epoch, int) else ops


def _add_other_incidents(page: Page, others: Sequence[Incident]) -> None:
    if others:
        page.blank()
        page.add("Other incidents:")
    for incident in others[:_INCIDENTS]:
        page.add(printable(incident.sentence, _NOTE), indent=2)
    if len(others) > _INCIDENTS:
        page.add(f"and {len(others) - _INCIDENTS} more", indent=2)


def _add_explanation(page: Page, anomaly: Anomaly) -> None:
    intro, conclusion = split_explanation(anomaly)
    page.add(printable(intro, _TEXT), indent=2)
    for edge in anomaly.cycle[:_EDGES]:
        page.add(f"[{printable(edge.label, 12)}] {printable(edge.why, _NOTE)}", indent=4)
    if len(anomaly.cycle) > _EDGES:
        page.add(f"and {count(len(anomaly.cycle) - _EDGES, 'more edge')}", indent=4)
    page.add(printable(conclusion, _TEXT), indent=2)


def _add_broken_rules(page: Page, results: Results) -> None:
    """Add the first breach of each broken rule with its messages, unless the rule is accepted."""
    accepted = {each.rule for each in results.accepted()}
    for broken in (each for each in results.broken_rules() if each.label not in accepted):
        first = broken.breaches[0]
        page.entry("rule", f"{rule_heading(broken)}. {rule_sentence(broken)}")
        page.add(printable(" ".join([first.explanation, *rule_remarks(broken)]), _TEXT), indent=_MARGIN)
        if first.messages:
            page.table([(instant(each.time_ns).rjust(_MARGIN - 3), each.text) for each in first.messages])
        page.blank()


def _add_known(page: Page, results: Results) -> None:
    """Add the anomalies that ``--known`` accepts to the page, with examples, and warnings about its entries."""
    entries = entries_of([results.known])
    for entry in entries:
        if entry.covers:
            page.entry("known", f"{entry.name}: {entry.words(1)}")
            page.add(entry.example, indent=_MARGIN)
    for warning in filter(None, (entry.warning() for entry in entries)):
        page.add(f"warning: {warning}", style="yellow")
    if any(entry.covers for entry in entries):
        page.blank()


def _add_warnings(page: Page, results: Results) -> None:
    for warning in results.warnings:
        page.add(f"warning: {printable(warning, _NOTE)}", style="yellow")


def _add_operations(page: Page, outcomes: tuple[int, int, int], seen: Overview | None = None) -> None:
    ok, fail, info = outcomes
    share = f" ({seen.info_share:.0%})" if seen and seen.much_info else ""
    took = f" in {length(seen.duration_ns)}" if seen else ""
    page.entry("operations", f"{sum(outcomes):,}{took}: {ok:,} ok, {fail:,} fail, {info:,} info{share}")


def _add_availability(page: Page, seen: Overview, leaders: Sequence[LeaderChange]) -> None:
    """Add how long the cluster served, and the longest outage, slowest recovery and changes of leaders, if any."""
    if seen.served_share is not None:
        page.entry("served", served_words(seen.served_share))
    if seen.longest_outage is not None and seen.outages:
        outage = seen.longest_outage
        cause = f" ({outage_faults(outage)})" if outage.faults or outage.last else ""
        words = f"no operation succeeded for {duration(outage.length)}, from {instant(outage.begin)} on{cause}"
        page.entry("outage", words)
    recoveries = [(fault.recovery.last_ns or 0, fault) for fault in seen.faults if fault.recovery]
    slowest, fault = max(recoveries, key=lambda entry: entry[0], default=(0, None))
    if fault is not None and slowest > NOTABLE_NS:
        never = max(each.recovery.failed for each in seen.faults if each.recovery)
        words = f"succeeded again within {duration(slowest)} after a fault (slowest: {printable(fault.kind, 20)})"
        but = f", but after one, {count(never, 'client')} never did"
        page.entry("recovery", f"clients {words}{but}" if never else f"every client {words}")
    if moves := leader_moves(leader_terms(leaders), seen.causes):
        page.entry("leaders", f"{count(len(moves), 'change')}: {leaders_words(moves)}")


def _add_exits(page: Page, results: Results) -> None:
    """Add the servers that ended by themselves, equal failures once; if they did not recover, with the cause."""
    for equal in equal_failures(exits_in(results)):
        lines = [] if equal[0].recovered else equal[0].evidence
        page.entry("server", f"{printable(describe_equal(equal), _NOTE)}{'. The log:' if lines else ''}")
        for line in lines:
            page.add(printable(line, _LOG_LINE), indent=_MARGIN)


def _add_client(page: Page, results: Results) -> None:
    """Add each kind of mistake of a driver's library that is not explained above, and a failed driver's last lines."""
    found = [each for verdict in results.verdicts if verdict.checker == CLIENT_LIBRARY for each in verdict.anomalies]
    for anomaly in found:
        if anomaly.lines or (anomaly.name != CLIENT_DAMAGE and anomaly != leading_anomaly(results)):
            page.entry("client", printable(anomaly.explanation, _NOTE) + (" Its last lines:" if anomaly.lines else ""))
        for line in anomaly.lines or ():
            page.add(printable(line, _LOG_LINE), indent=_MARGIN)


def _add_checkers(page: Page, results: Results) -> None:
    """Add the checkers by their verdict, each with its note."""
    name = "checkers"
    for state, word in _STATES.items():
        checkers = [
            printable(verdict.checker, 60) + (f" ({printable(note, _NOTE)})" if (note := note_of(verdict)) else "")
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


def results_json(
    results: Results, file: str = "", *, run: Path | None = None, report: Path | None = None, error: str = ""
) -> str:
    """Return one line, without its end: all that ``results.json`` holds, the anomalies of all checkers in one list.

    ``file`` is the name that the user gave, by default the run folder. ``error`` says why it could not be checked.
    """
    content = msgspec.to_builtins(results)
    verdicts = content["verdicts"]
    content |= {
        "file": file or str(run or ""),
        "kind": results.kind or results.workload,
        "anomalies": placed([anomaly for verdict in verdicts for anomaly in verdict.pop("anomalies")], results),
        "counts": results.counts(),
        # Programs compare ``models`` with a list of their own, so it has newer models only if they were asked for.
        "models": {name: it for name, it in results.models.items() if name not in VISIBLE or name in results.asked},
        "all_models": results.models,
        "boundary": boundary(results.models),
        "sql_levels": sql_levels(results.models),
        "took_s": round(results.took_s, 3),
        "run": run and str(run),
        "report": report and str(report),
    }
    for verdict in verdicts:
        del verdict["models"], verdict["took_s"]
    return escaped(as_json(content | ({"error": error} if error else {})))
