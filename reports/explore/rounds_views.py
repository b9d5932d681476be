"""What a search on real servers has found, as text, and as the overview for its page and for CI systems."""

import shlex
from collections import Counter
from collections.abc import Iterator

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import UNKNOWN, Finding
from quorumquake.harness.core.text import count, length, listed
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Doubt
from quorumquake.harness.records.results import AcceptedAnomaly
from quorumquake.reports.campaigns.findings import (
    add_finding_lines,
    add_finding_notices,
    add_known_notices,
    add_leading_finding,
)
from quorumquake.reports.campaigns.listed import ListedFinding, list_order
from quorumquake.reports.campaigns.many_runs import losses_words
from quorumquake.reports.campaigns.trial import verdict_counts
from quorumquake.reports.explore.changed_lines_views import add_changed_lines, changed_facts
from quorumquake.reports.explore.new_states import trend, workload_shares
from quorumquake.reports.explore.page import SearchOverview
from quorumquake.reports.explore.rounds import NOT_MEASURED, RoundsFinding, RoundsSummary, SharedTrait
from quorumquake.reports.terminal.first_screen import REST, REST_WITHOUT_REPORT, FirstScreen, fault_totals, some_of
from quorumquake.reports.terminal.text_page import Page
from quorumquake.reports.words.known_matches import KnownEntry
from quorumquake.reports.words.run_facts import planted_words


def round_numbers(numbers: list[int]) -> str:
    """Return ``round 3`` or ``rounds 3 and 5``."""
    return f"{'round' if len(numbers) == 1 else 'rounds'} {listed([str(number) for number in numbers])}"


def rounds_overview(summary: RoundsSummary) -> SearchOverview:
    """Return the verdict of a search, its findings including the accepted ones, and what it has tested."""
    ranked = _new_first(summary)
    verdicts = verdict_counts(
        summary.verdicts, [finding.name for finding in ranked if finding.code == ExitCode.ANOMALY]
    )
    where = f"in Docker{planted_words([summary.planted])}"
    headline = f"{count(summary.rounds, 'round')} {where}: {verdicts}" if summary.rounds else "No round has ended"
    if summary.rounds and summary.blind and summary.exit_code == ExitCode.UNKNOWN:
        headline += ", but the search is unknown"
    caveats = [NOT_MEASURED] if summary.changed_lines and summary.changed_lines.is_unmeasured else []
    headline = "; ".join([headline, *caveats])
    headline += losses_words(sum(bool(round_.permitted_loss) for round_ in summary.progress))
    findings = [finding.listed(is_planted=bool(summary.planted)) for finding in summary.findings] + [
        _accepted(entry) for entry in summary.known if entry.covers
    ]
    doubt = Doubt.LINES_NOT_RUN if summary.changed_lines and summary.changed_lines.is_untested else Doubt.NEVER_HAPPENED
    findings += [
        ListedFinding(
            Finding(UNKNOWN, reason, f"Valid rounds prove too little here, because {reason}.", doubts=(doubt,)),
            ExitCode.UNKNOWN,
            "in the search",
        )
        for reason in summary.blind
    ]
    facts = _of_pull_request(summary) | (changed_facts(summary.changed_lines) if summary.changed_lines else {})
    if summary.tested:
        facts["cluster"] = summary.tested
    if total_s := summary.testing_s + summary.overhead_s:
        share = f"{summary.overhead_s / total_s:.0%}"
        facts["time"] = f"{length(round(total_s * SECOND))}, of which {share} for starting, stopping and checking"
        facts["load"] = workload_shares(summary.progress)
        facts["faults"] = ", ".join(f"{times:,} {kind}" for kind, times in summary.faults.items()) or "none"
        events = [f"{times:,} {row}" for row, times in summary.reached.items()]
        facts["reached"] = ", ".join([count(summary.states, "state"), *events])
        facts["rules"] = _rule_totals(summary)
    triggers = "; ".join(omission.phrase for omission in summary.left_out)
    untested = [_untried(summary), ", ".join(summary.untested), triggers and f"because of known bugs: {triggers}"]
    if any(untested):
        facts["untested"] = "; ".join(filter(None, untested))
    facts |= _of_time_limit(summary)
    known = [_totals(entry) for entry in summary.known]
    notes = [*_known_notes(summary), *(("shared", _shared_words(finding)) for finding in ranked if finding.shared)]
    return SearchOverview(
        summary.folder,
        summary.seed,
        headline,
        summary.exit_code,
        findings,
        facts,
        known,
        summary.progress,
        notes,
        summary.changed_lines,
        caveats,
    )


def _of_pull_request(summary: RoundsSummary) -> dict[str, str]:
    aimed = ", ".join(f"{count(rounds, 'round')} at {name}" for name, rounds in summary.aimed.items())
    against = summary.against and f"{summary.against}, in {count(summary.lockstep_rounds, 'round')} of single requests"
    return {name: text for name, text in {"against": against, "aimed": aimed}.items() if text}


def _of_time_limit(summary: RoundsSummary) -> dict[str, str]:
    advice = "" if summary.rounds else "; raise --time-limit"
    cut_off = summary.cut_off and f"{round_numbers(summary.cut_off)}, by the time limit; not counted{advice}"
    return {name: text for name, text in {"cut off": cut_off, "late": summary.overrun}.items() if text}


def _new_first(summary: RoundsSummary) -> list[RoundsFinding]:
    return [summary.findings[at] for at in list_order([finding.listed() for finding in summary.findings])]


def _untried(summary: RoundsSummary) -> str:
    return f"no round had {listed(summary.untried, 'or')}" if summary.untried else ""


def _known_notes(summary: RoundsSummary) -> Iterator[tuple[str, str]]:
    """Yield a label and a text for each accepted bug that showed, and for each entry that needs attention."""
    for entry in summary.known:
        if entry.covers:
            yield "known", f"{entry.name}: {entry.words(summary.rounds)}"
        if warning := entry.warning():
            yield "warning", warning


def _shared_words(finding: RoundsFinding) -> str:
    traits = listed([_trait_words(finding, trait) for trait in finding.shared])
    return f"All rounds with {finding.name} had this, which is unlikely by chance: {traits}"


def _trait_words(finding: RoundsFinding, shared: SharedTrait) -> str:
    return f"{shared.trait} (in {shared.valid_rounds} of {count(finding.compared, 'valid round')})"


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


def rounds_text(summary: RoundsSummary, *, details: bool = False) -> str:
    """Return the verdicts and findings of a search, what it has tested, and the command that continues it."""
    return _in_full(summary) if details else _in_short(summary)


def _in_short(summary: RoundsSummary) -> str:
    overview = rounds_overview(summary)
    screen = FirstScreen(overview.headline, summary.exit_code)
    add_leading_finding(screen, overview.findings, summary.exit_code)
    add_finding_notices(screen, overview.findings)
    add_known_notices(screen, summary.known, "round")
    for name, text in _of_time_limit(summary).items():
        screen.notice(name, text, least=2 if name == "late" else 1)
    screen.fact("cluster", summary.tested, 1)
    if summary.testing_s:
        workloads = [name for name, _ in Counter(round_.workload for round_ in summary.progress).most_common()]
        screen.fact("tested", some_of(workloads, f"{length(round(summary.testing_s * SECOND))} of "))
        screen.fact("faults", fault_totals(summary.faults))
        for name, text in _of_pull_request(summary).items():
            screen.fact(name, text)
        screen.optional("progress", trend(summary.progress) if summary.progress else "")
        screen.optional("rules", _rule_totals(summary) if summary.messages else "")
    if summary.changed_lines:
        add_changed_lines(screen, summary.changed_lines)
    screen.fact("not tested", _untried(summary))
    screen.fact("not tested", some_of(summary.untested))
    if summary.left_out:
        screen.fact("not tested", f"{count(len(summary.left_out), 'trigger')} of known bugs, because of --only-new")
    screen.verbatim("report", summary.report)
    screen.verbatim("continue", _resume_command(summary))
    return screen.text(REST if summary.report else REST_WITHOUT_REPORT)


def _resume_command(summary: RoundsSummary) -> str:
    return f"quorumquake explore --resume {shlex.quote(summary.folder)}"


def _in_full(summary: RoundsSummary) -> str:
    overview = rounds_overview(summary)
    page = Page()
    page.verdict(f"{overview.headline} (exit code {int(summary.exit_code)})", summary.exit_code)
    add_finding_lines(page, overview.findings)
    for finding in _new_first(summary):
        page.blank()
        _add_finding(page, finding)
    page.blank()
    for name, text in (*_known_notes(summary), *overview.facts.items()):
        page.entry(name, text)
    if summary.progress:
        page.entry("progress", trend(summary.progress))
    if summary.lcov:
        page.verbatim("lcov", summary.lcov)
    if summary.report:
        page.verbatim("report", summary.report)
    page.verbatim("continue", _resume_command(summary))
    return page.text().rstrip("\n")


def _add_finding(page: Page, finding: RoundsFinding) -> None:
    page.add(f"{finding.name}, in {round_numbers(finding.rounds)}")
    page.add(finding.summary, indent=2)
    page.add(finding.harm, indent=2)
    if finding.recognised:
        page.add(finding.recognised.sentence, indent=2)
    if finding.shared:
        page.add("All these rounds had this, which is unlikely by chance:", indent=2)
        for trait in finding.shared:
            page.add(_trait_words(finding, trait), indent=4)
    if finding.repeat:
        page.verbatim("  repeat", finding.repeat)
    if finding.report:
        page.verbatim("  report", finding.report)
