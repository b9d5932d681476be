"""What many runs have found: a live table while they go on, then a summary as text, for JUnit and for GitHub."""

from __future__ import annotations

import os
import sys
import xml.etree.ElementTree as ET
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec
from rich.table import Table
from rich.text import Text

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import CRASHES, Finding
from quorumquake.harness.core.reach import Reach, total_reach
from quorumquake.harness.core.text import count, escaped, listed, printable
from quorumquake.harness.core.verdict import AcceptedAnomaly
from quorumquake.harness.history.run_folder import REPORT
from quorumquake.reports.console import table_row, text_cell
from quorumquake.reports.findings import ListedFinding, add_finding_lines
from quorumquake.reports.known import KnownEntry, entries_of, known_labels
from quorumquake.reports.progress import LiveDisplay
from quorumquake.reports.reach import missed_words
from quorumquake.reports.terminal import Page
from quorumquake.reports.wording import left_out_words

_STYLES: Final = {
    "valid": "green",
    "anomaly": "bold red",
    "broken limit": "bold red",
    "unknown": "yellow",
    "failed": "yellow",
    "interrupted": "yellow",
}
_TEXT: Final = 1_000  # characters of an explanation
_ANNOTATIONS: Final = 10  # GitHub shows no more of a step
_WORST: Final = ("anomaly", "broken limit", "failed", "unknown", "interrupted")  # the worst first
_VERDICTS: Final[Mapping[int, str]] = {
    ExitCode.VALID: "valid",
    ExitCode.ANOMALY: "anomaly",
    ExitCode.UNKNOWN: "unknown",
    ExitCode.INTERRUPTED: "interrupted",
}


class RunOutcome(msgspec.Struct):
    """The result of a trial, without its history.

    Attributes:
        folder: the run folder; empty if the run did not begin.
        headline: the verdict in one line.
        summary: the reasons in a sentence or two.
        faults: how many faults of each kind were verified.
        measures: what ``reports.statistics.measure`` returns.
        took_s: how long the run took, in real seconds.
        broken_limits: the limits of a gate that a valid run has broken, each in a sentence.
        known: the entries of ``--known``, with the anomalies of this run that they describe.
        assumed: what a valid verdict assumes or leaves unchecked. The headline names it, too.
        info_errors: how many operations of unknown outcome ended with each error.
        reach: what the servers did during the run.
        missing: only if this is no run, but the verdict on what a gate requires: what its runs did not reach.
        left_out: the nemeses of ``all`` for which the run had no time.
        findings: why it is not valid.
        states: how often a run in memory reached each of ``cluster.sim.states.STATES``.
    """

    code: ExitCode
    folder: str
    headline: str
    summary: str
    anomalies: list[str] = []
    faults: dict[str, int] = {}
    measures: dict[str, float] = {}
    took_s: float = 0.0
    broken_limits: list[str] = []
    known: list[AcceptedAnomaly] = []
    assumed: list[str] = []
    info_errors: dict[str, int] = {}
    reach: Reach | msgspec.UnsetType = msgspec.UNSET
    missing: list[str] | msgspec.UnsetType = msgspec.UNSET
    left_out: list[str] | msgspec.UnsetType = msgspec.UNSET
    findings: list[Finding] = []
    states: dict[str, int] | msgspec.UnsetType = msgspec.UNSET

    @property
    def verdict(self) -> str:
        """``valid``, ``anomaly``, ``broken limit``, ``unknown``, ``failed`` or ``interrupted``."""
        return "broken limit" if self.broken_limits else verdict_of(self.code)

    @property
    def report(self) -> str:
        """The path of the report; empty if there is none."""
        return str(Path(self.folder) / REPORT) if self.folder else ""


def verdict_of(code: int) -> str:
    """Return ``valid``, ``anomaly``, ``unknown``, ``failed`` or ``interrupted`` for the exit code of a run."""
    return _VERDICTS.get(code, "failed")


class LiveRuns(LiveDisplay):
    """Shows on standard error how many runs have ended, by verdict. Where that is no terminal, each run gets a line."""

    def __init__(self, runs: int) -> None:
        super().__init__(stays=False)
        self._runs = runs
        self._ended: dict[str, list[str]] = {verdict: [] for verdict in _STYLES}

    def end(self, name: str, outcome: RunOutcome) -> None:
        """Record a finished run under its verdict, and update the display."""
        self._ended[outcome.verdict].append(name)
        self._show("" if outcome.code == ExitCode.INTERRUPTED else f"{outcome.verdict:<8} {printable(name)}")

    def _table(self) -> Table:
        table = Table("", "runs", "last", box=None, padding=(0, 2, 0, 0))
        for verdict, names in self._ended.items():
            if names:
                table.add_row(Text(verdict, _STYLES[verdict]), str(len(names)), Text(printable(names[-1])))
        table.add_row(Text("left", "dim"), str(self._runs - sum(map(len, self._ended.values()))), "")
        return table


def runs_headline(verdicts: Sequence[str]) -> str:
    """Count the runs by verdict: ``20 runs: 18 valid, 1 anomaly and 1 unknown``."""
    numbers = [f"{verdicts.count(verdict)} {verdict}" for verdict in _STYLES if verdict in verdicts]
    return f"{count(len(verdicts), 'run')}: {listed(numbers)}"


def _verdicts(outcomes: Mapping[str, RunOutcome]) -> list[str]:
    return [each.verdict for each in outcomes.values() if not each.missing]


def missed_by_all(outcomes: Iterable[RunOutcome]) -> str:
    """Name the server events that no valid run has seen or measured; empty if there are none."""
    tables = [each.reach for each in outcomes if each.reach and each.code == ExitCode.VALID]
    return missed_words(total_reach(tables), " in any valid run") if tables else ""


def runs_text(outcomes: Mapping[str, RunOutcome], code: ExitCode) -> str:
    """Return a summary, and an explanation of each run that is not valid."""
    page = Page()
    page.add(
        f"{runs_headline(_verdicts(outcomes))} (exit code {int(code)})",
        style=_STYLES[verdict_of(code)],
    )
    counts = Counter(name for outcome in outcomes.values() for name in outcome.anomalies)
    if found := [f"{name} in {count(runs, 'run')}" for name, runs in counts.most_common()]:
        page.add(f"found: {listed(found)}")
    findings = _findings_in(outcomes.values())
    # The names above do not distinguish two crashes, or a known bug from a new one.
    if any(each.finding.name in CRASHES or each.finding.recognised for each in findings):
        add_finding_lines(page, findings)
    for phrase, runs in Counter(phrase for outcome in outcomes.values() for phrase in outcome.assumed).items():
        page.add(f"in {count(runs, 'valid run')}: {printable(phrase, _TEXT)}")
    interrupted = [outcome for outcome in outcomes.values() if outcome.code == ExitCode.INTERRUPTED]
    if interrupted:
        page.add(f"{len(outcomes) - len(interrupted)} of {count(len(outcomes), 'run')} ended before the interruption")
    left_out = Counter(name for outcome in outcomes.values() for name in outcome.left_out or ())
    page.add(left_out_words([f"{name} in {count(runs, 'run')}" for name, runs in left_out.most_common()]))
    page.add(missed_by_all(outcomes.values()))
    for name, outcome in outcomes.items():
        if outcome.code not in (ExitCode.VALID, ExitCode.INTERRUPTED):
            page.blank()
            page.add(f"{name}: {outcome.headline}")
            page.add(printable(outcome.summary, _TEXT), indent=2)
            for sentence in dict.fromkeys(each.recognised.sentence for each in outcome.findings if each.recognised):
                page.add(sentence, indent=2)
            if outcome.folder:
                page.verbatim("  report", outcome.report)
    _add_known(page, outcomes)
    return page.text().rstrip("\n")


def _findings_in(outcomes: Iterable[RunOutcome]) -> list[ListedFinding]:
    """Return each distinct finding of these runs, with the number of runs that had it."""
    groups: dict[tuple[str, ...], list[tuple[Finding, ExitCode]]] = {}
    for outcome in outcomes:
        for finding in outcome.findings:
            groups.setdefault(finding.key, []).append((finding, outcome.code))
    return [ListedFinding(*group[0], f"in {count(len(group), 'run')}") for group in groups.values()]


def known_in(outcomes: Iterable[RunOutcome]) -> list[KnownEntry]:
    """Return the entries of ``--known``, each with its matches added up over these runs."""
    return entries_of([outcome.known for outcome in outcomes])


def _add_known(page: Page, outcomes: Mapping[str, RunOutcome]) -> None:
    entries = known_in(outcomes.values())
    if entries:
        page.blank()
    for entry in entries:
        if entry.covers:
            page.add(f"known: {entry.name}: {entry.words(len(outcomes))}")
            page.add(entry.example, indent=2)
    for warning in filter(None, (entry.warning() for entry in entries)):
        page.add(f"warning: {warning}", style="yellow")


def junit(outcomes: Mapping[str, RunOutcome]) -> bytes:
    """Return the outcomes in the XML format of JUnit, which most CI systems read.

    Each entry of ``--known`` is a skipped test, because CI systems list those: so a known bug is not forgotten.
    """
    suite = ET.Element("testsuite", name="quorumquake", tests=str(len(outcomes)))
    for name, outcome in outcomes.items():
        case = ET.SubElement(
            suite, "testcase", classname="quorumquake", name=printable(name), time=f"{outcome.took_s:.1f}"
        )
        if outcome.code != ExitCode.VALID:
            tag = "failure" if outcome.code == ExitCode.ANOMALY else "error"
            problem = ET.SubElement(case, tag, type=outcome.verdict, message=printable(outcome.headline, _TEXT))
            problem.text = f"{printable(outcome.summary, _TEXT)}\n{printable(outcome.report, _TEXT)}"
        elif outcome.assumed:
            ET.SubElement(case, "system-out").text = printable(outcome.headline, _TEXT)
    skipped = [(entry, entry.problem() or entry.words(len(outcomes))) for entry in known_in(outcomes.values())]
    for entry, message in skipped:
        case = ET.SubElement(suite, "testcase", classname="quorumquake.known", name=f"known: {entry.name}", time="0")
        ET.SubElement(case, "skipped", type="known", message=escaped(message)).text = entry.example
    suite.set("tests", str(len(outcomes) + len(skipped)))
    suite.set("skipped", str(len(skipped)))
    suite.set("failures", str(len(suite.findall("testcase/failure"))))
    suite.set("errors", str(len(suite.findall("testcase/error"))))
    return ET.tostring(suite, encoding="utf-8", xml_declaration=True)


def annotate_github(outcomes: Mapping[str, RunOutcome]) -> None:
    """In a job of GitHub Actions, annotate it with the worst runs, and add a table of all runs to its summary."""
    if os.environ.get("GITHUB_ACTIONS") != "true":
        return
    bad = [(name, outcome) for name, outcome in outcomes.items() if outcome.code != ExitCode.VALID]
    bad.sort(key=lambda run: _WORST.index(run[1].verdict))
    for number, (name, outcome) in enumerate(bad[:_ANNOTATIONS], start=1):
        text = printable(outcome.summary, _TEXT)
        if number == _ANNOTATIONS < len(bad):
            others = runs_headline([each.verdict for _, each in bad[number:]])
            text += f"\nThe summary of the job also lists {others}."
        _annotate("error", f"{name}: {outcome.headline}", text)
    entries = known_in(outcomes.values())
    for warning in filter(None, (entry.warning() for entry in entries)):
        _annotate("warning", "known anomalies", escaped(warning))
    if path := os.environ.get("GITHUB_STEP_SUMMARY"):
        lines = [
            f"### {runs_headline(_verdicts(outcomes))}",
            "",
            "| run | verdict | why |",
            "|---|---|---|",
        ]
        for name, outcome in outcomes.items():
            known = known_labels(outcome.known)
            limits = [f"known: {known}", *outcome.assumed] if known else outcome.assumed
            why = "; ".join(limits) if outcome.code == ExitCode.VALID else _why(outcome)
            lines.append(_row(name, outcome.verdict, why))
        if entries:
            lines += ["", "| known | |", "|---|---|"]
            lines += [_row(each.name, each.problem() or each.words(len(outcomes))) for each in entries]
        with Path(path).open("a", encoding="utf-8") as file:
            file.write("\n".join([*lines, "", ""]))


def _why(outcome: RunOutcome) -> str:
    """Return why a run is not valid. An anomaly begins with its headline, as on the terminal."""
    return f"{outcome.headline}. {outcome.summary}" if outcome.verdict == "anomaly" else outcome.summary


def _row(*texts: str) -> str:
    return table_row(text_cell(printable(text, _TEXT)) for text in texts)


def _annotate(level: str, title: str, text: str) -> None:
    """Print a command for GitHub, which ``say`` would turn into text."""
    title = _escape(printable(title, _TEXT)).replace(":", "%3A").replace(",", "%2C")
    print(f"::{level} title={title}::{_escape(text)}", file=sys.stderr, flush=True)  # noqa: T201


def _escape(text: str) -> str:
    return text.replace("%", "%25").replace("\r", "%0D").replace("\n", "%0A")
