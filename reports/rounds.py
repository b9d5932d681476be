"""What a search on real servers has found, as text and as the fields of its JSON."""

from __future__ import annotations

import shlex

import msgspec

from quorumquake.checkers.store.lost_locks import LOST_LOCK
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.known import Recognition, link_label
from quorumquake.harness.core.rules import BROKEN_RULE
from quorumquake.harness.core.text import count, length, listed
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import AcceptedAnomaly, Anomaly
from quorumquake.reports.findings import ListedFinding, add_finding_lines
from quorumquake.reports.known import KnownEntry
from quorumquake.reports.search_overview import SearchOverview
from quorumquake.reports.search_progress import RoundProgress, trend, workload_shares
from quorumquake.reports.terminal import Page


class SharedTrait(msgspec.Struct, frozen=True):
    """Something that all rounds of a finding have, such as ``--commit async``, and how many valid rounds have it."""

    trait: str
    valid_rounds: int


class LeftOut(msgspec.Struct, frozen=True):
    """The trigger of a known bug, which a search with ``--only-new`` does not test.

    Attributes:
        trigger: what the search leaves out, as a phrase.
        finding: the id of the bug. The other fields are as in its ``Recognition``.
    """

    trigger: str
    finding: str
    title: str
    link: str
    fixed_in: tuple[str, ...] = ()

    @property
    def phrase(self) -> str:
        """The trigger, and the bug in short: ``the change feed (tikv#18498, fixed in v8.5.4)``."""
        name = self.finding if (label := link_label(self.link)) == self.link else label
        return f"{self.trigger} ({name}{f', fixed in {listed(self.fixed_in)}' if self.fixed_in else ''})"


class RoundsFinding(msgspec.Struct, frozen=True):
    """An anomaly, a broken rule, an error or a reason for an unknown verdict, with the rounds that had it.

    Attributes:
        name: the name of the anomaly, or ``failed`` or ``unknown``.
        summary: the explanation from one round; if possible, one whose folder was kept.
        rounds: the numbers of the rounds.
        scenario: the path of the scenario or the program that repeats that round; empty if there is none.
        repeat: the command that runs it.
        report: the path of that round's report; empty if there is none.
        folders: the run folders that were kept.
        signature: distinguishes it from other findings with the same name.
        folder: the folder with the evidence of the explained round or program; empty if there is none.
        recognised: the bug of docs/findings.md that it matches or resembles.
        compared: the number of valid rounds that could have had it, and did not.
        harm: for a new broken rule, a sentence on whether the search has shown its harm.
    """

    name: str
    code: ExitCode
    summary: str
    rounds: list[int]
    shared: list[SharedTrait]
    scenario: str
    repeat: str
    report: str
    folders: list[str]
    signature: str
    folder: str
    recognised: Recognition | None
    compared: int = 0
    harm: str = ""

    def listed(self) -> ListedFinding:
        """Return it as an entry of the list of findings."""
        program = self.scenario if self.scenario.endswith(".json") else ""
        text = f"{self.summary} {self.harm}".rstrip()
        only_reported = self.name in (BROKEN_RULE, LOST_LOCK) and self.code == ExitCode.VALID
        finding = Finding(self.name, self.signature, text, program, (), self.recognised, only_reported)
        return ListedFinding(finding, self.code, f"in {count(len(self.rounds), 'round')}", self.repeat, self.folder)


class RoundsSummary(msgspec.Struct, frozen=True):
    """The totals and findings of all rounds of a search.

    Attributes:
        verdicts: the number of rounds with each verdict.
        testing_s: the time during which the rounds had operations.
        overhead_s: their time for starting and stopping clusters, and for checks and reports.
        states: the number of different states that they reached.
        reached: how often the servers did each thing that was measured.
        faults: the number of verified faults, by kind and trigger.
        untested: the nemeses to draw from that had no verified fault in any round with a verdict.
        interrupted: whether a signal ended the search.
        recorded_rounds: how many rounds have recorded the messages between their stores.
        messages: the number of these messages.
        rule_checks: how many cases of the rules they have decided.
        progress: the rounds in the order in which they ended, each with the number of states that it added.
        report: the path of the search's page; empty if there is none.
        left_out: the triggers of known bugs that no round had, because of ``--only-new``.
    """

    folder: str
    seed: int
    exit_code: ExitCode
    rounds: int
    verdicts: dict[str, int]
    testing_s: float
    overhead_s: float
    states: int
    reached: dict[str, int]
    faults: dict[str, int]
    untested: list[str]
    findings: list[RoundsFinding]
    known: list[KnownEntry]
    interrupted: bool
    recorded_rounds: int = 0
    messages: int = 0
    rule_checks: int = 0
    progress: list[RoundProgress] = []
    report: str = ""
    left_out: list[LeftOut] = []


def round_numbers(numbers: list[int]) -> str:
    """Return ``round 3`` or ``rounds 3 and 5``."""
    return f"{'round' if len(numbers) == 1 else 'rounds'} {listed([str(number) for number in numbers])}"


def rounds_overview(summary: RoundsSummary) -> SearchOverview:
    """Return the verdict of a search, its findings including the accepted ones, and what it has tested."""
    verdicts = listed([f"{number:,} {verdict}" for verdict, number in sorted(summary.verdicts.items(), reverse=True)])
    headline = f"{count(summary.rounds, 'round')} in Docker: {verdicts}" if summary.rounds else "No round has ended"
    findings = [each.listed() for each in summary.findings] + [_accepted(each) for each in summary.known if each.covers]
    facts = {}
    if total_s := summary.testing_s + summary.overhead_s:
        share = f"{summary.overhead_s / total_s:.0%}"
        facts["time"] = f"{length(round(total_s * SECOND))}, of which {share} for starting, stopping and checking"
        facts["load"] = workload_shares(summary.progress)
        facts["faults"] = ", ".join(f"{times:,} {kind}" for kind, times in summary.faults.items()) or "none"
        events = [f"{times:,} {row}" for row, times in summary.reached.items()]
        facts["reached"] = ", ".join([count(summary.states, "state"), *events])
        facts["rules"] = _rule_totals(summary)
    triggers = "; ".join(each.phrase for each in summary.left_out)
    untested = [", ".join(summary.untested), triggers and f"because of known bugs: {triggers}"]
    if any(untested):
        facts["untested"] = "; ".join(filter(None, untested))
    known = [_totals(each) for each in summary.known]
    return SearchOverview(
        summary.folder, summary.seed, headline, summary.exit_code, findings, facts, known, summary.progress
    )


def _rule_totals(summary: RoundsSummary) -> str:
    if not summary.messages:
        return "none checked, because no round has recorded messages; see --record-messages"
    checks = f"{count(summary.rule_checks, 'check')} of {count(summary.messages, 'message')}"
    return f"{checks}, in {count(summary.recorded_rounds, 'round')}"


def _accepted(known: KnownEntry) -> ListedFinding:
    finding = Finding("accepted", known.name, known.example, recognised=known.shipped or None)
    return ListedFinding(finding, ExitCode.VALID, f"in {count(known.runs, 'round')}", is_accepted=True)


def _totals(known: KnownEntry) -> AcceptedAnomaly:
    example = Anomaly(known.entry.anomaly, [], known.example, recognition=known.shipped)
    return AcceptedAnomaly.of(known.entry, known.anomalies, [example] if known.example else [])


def rounds_text(summary: RoundsSummary) -> str:
    """Return the verdicts and findings of a search, what it has tested, and the command that continues it."""
    overview = rounds_overview(summary)
    page = Page()
    page.verdict(f"{overview.headline} (exit code {int(summary.exit_code)})", summary.exit_code)
    add_finding_lines(page, overview.findings)
    for finding in sorted(summary.findings, key=lambda each: each.listed().rank):
        page.blank()
        _add_finding(page, finding)
    page.blank()
    for entry in summary.known:
        if entry.covers:
            page.entry("known", f"{entry.name}: {entry.words(summary.rounds)}")
        if warning := entry.warning():
            page.entry("warning", warning)
    for name, text in overview.facts.items():
        page.entry(name, text)
    if summary.progress:
        page.entry("progress", trend(summary.progress))
    if summary.report:
        page.verbatim("report", summary.report)
    page.verbatim("continue", f"quorumquake explore --resume {shlex.quote(summary.folder)}")
    return page.text().rstrip("\n")


def _add_finding(page: Page, finding: RoundsFinding) -> None:
    page.add(f"{finding.name}, in {round_numbers(finding.rounds)}")
    page.add(finding.summary, indent=2)
    page.add(finding.harm, indent=2)
    if finding.recognised:
        page.add(finding.recognised.sentence, indent=2)
    if finding.shared:
        page.add("All these rounds had this, which is unlikely by chance:", indent=2)
        for each in finding.shared:
            page.add(f"{each.trait} (in {each.valid_rounds} of {count(finding.compared, 'valid round')})", indent=4)
    if finding.repeat:
        page.verbatim("  repeat", finding.repeat)
    if finding.report:
        page.verbatim("  report", finding.report)
