"""The document of a search on real servers."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import UNKNOWN, Finding
from quorumquake.harness.core.text import count, length, listed
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Doubt
from quorumquake.reports.campaigns.cases import known_cases
from quorumquake.reports.campaigns.findings import known_notes
from quorumquake.reports.campaigns.listed import ListedFinding, new_first
from quorumquake.reports.campaigns.many_runs import losses_words
from quorumquake.reports.campaigns.trial import verdict_counts
from quorumquake.reports.document.lists import first_names, verified_faults
from quorumquake.reports.document.model import Command, Document, Fact, Level, Note, Text, file_link
from quorumquake.reports.explore.changed_lines import LCOV
from quorumquake.reports.explore.changed_lines_views import changed_blocks, changed_section
from quorumquake.reports.explore.new_states import progress_sections, trend, workload_shares
from quorumquake.reports.explore.page import search_document
from quorumquake.reports.explore.rounds import NOT_MEASURED, RoundsSummary, round_numbers
from quorumquake.reports.words.known_matches import KnownEntry
from quorumquake.reports.words.run_facts import planted_words


def _headline(summary: RoundsSummary) -> str:
    """Count the rounds by verdict, and name their anomalies and what a valid verdict leaves unchecked."""
    ranked = new_first([finding.listed() for finding in summary.findings])
    verdicts = verdict_counts(summary.verdicts, [row.finding.name for row in ranked if row.code == ExitCode.ANOMALY])
    where = f"in Docker{planted_words([summary.planted])}"
    headline = f"{count(summary.rounds, 'round')} {where}: {verdicts}" if summary.rounds else "No round has ended"
    if summary.rounds and summary.blind and summary.exit_code == ExitCode.UNKNOWN:
        headline += ", but the search is unknown"
    if summary.changed_lines and summary.changed_lines.is_unmeasured:
        headline += f"; {NOT_MEASURED}"
    return headline + losses_words(sum(bool(round_.permitted_loss) for round_ in summary.progress))


def rounds_findings(summary: RoundsSummary) -> list[ListedFinding]:
    """Return the findings of the rounds, the accepted bugs, and the reasons why valid rounds prove too little."""
    return [
        *(finding.listed(is_planted=bool(summary.planted)) for finding in summary.findings),
        *(_accepted(entry, summary.rounds) for entry in summary.known if entry.covers),
        *(_blind_spot(reason, summary) for reason in summary.blind),
    ]


def _accepted(known: KnownEntry, rounds: int) -> ListedFinding:
    finding = Finding("accepted", known.name, known.example, recognised=known.shipped or None)
    where = f"in {count(known.runs, 'round')}"
    return ListedFinding(finding, ExitCode.VALID, where, is_accepted=True, facts={"accepted": known.words(rounds)})


def _blind_spot(reason: str, summary: RoundsSummary) -> ListedFinding:
    doubt = Doubt.LINES_NOT_RUN if summary.changed_lines and summary.changed_lines.is_untested else Doubt.NEVER_HAPPENED
    finding = Finding(UNKNOWN, reason, f"Valid rounds prove too little here, because {reason}.", doubts=(doubt,))
    return ListedFinding(finding, ExitCode.UNKNOWN, "in the search")


def rounds_document(summary: RoundsSummary) -> Document:
    """Return the verdicts and findings of a search, what it has tested, and the command that continues it."""
    changed = summary.changed_lines
    blocks = [
        *known_notes(summary.known, "round"),
        *_time_limit_notes(summary),
        Fact("tested", summary.tested),
        *_effort(summary),
        *([*changed_blocks(changed), changed_section(changed)] if changed else ()),
        *_untested(summary),
        Command("lcov", summary.lcov, file_link(LCOV), level=Level.DETAILS),
        *progress_sections(summary.progress),
    ]
    caveats = [NOT_MEASURED] if changed and changed.is_unmeasured else []
    headline, code, findings = _headline(summary), summary.exit_code, rounds_findings(summary)
    document = search_document(
        headline, code, findings, blocks, seed=summary.seed, folder=summary.folder, caveats=caveats
    )
    return replace(document, cases=[*document.cases, *known_cases(summary.known, summary.rounds)])


def _time_limit_notes(summary: RoundsSummary) -> Iterator[Note]:
    if summary.cut_off:
        advice = "" if summary.rounds else "; raise --time-limit"
        yield Note("cut off", f"{round_numbers(summary.cut_off)}, by the time limit; not counted{advice}")
    yield Note("late", summary.overrun)


def _effort(summary: RoundsSummary) -> Iterator[Fact]:
    """Yield how hard the rounds have tested."""
    if summary.against:
        yield Fact("against", f"{summary.against}, in {count(summary.lockstep_rounds, 'round')} of single requests")
    yield Fact("focus", ", ".join(f"{count(rounds, 'round')} at {name}" for name, rounds in summary.aimed.items()))
    if not (total_s := summary.testing_s + summary.overhead_s):
        return
    workloads = [name for name, _ in Counter(round_.workload for round_ in summary.progress).most_common()]
    yield Fact("load", first_names(workloads, f"{length(round(summary.testing_s * SECOND))} of "))
    yield Fact("load", workload_shares(summary.progress), level=Level.SUMMARY)
    yield Fact("faults", verified_faults(summary.faults))
    overhead = f"{summary.overhead_s / total_s:.0%} for starting, stopping and checking"
    yield Fact("time", f"{length(round(total_s * SECOND))}, of which {overhead}", level=Level.SUMMARY)
    events = [f"{times:,} {row}" for row, times in summary.reached.items()]
    yield Fact("reached", ", ".join([count(summary.states, "state"), *events]), level=Level.SUMMARY)
    yield Fact("progress", trend(summary.progress) if summary.progress else "", is_optional=True)
    if summary.messages:
        checks = f"{count(summary.rule_checks, 'check')} of {count(summary.messages, 'message')}"
        yield Fact("rules", f"{checks}, in {count(summary.recorded_rounds, 'round')}", is_optional=True)
    else:
        why = "none checked, because no round has recorded messages; see --record-messages"
        yield Fact("rules", why, level=Level.SUMMARY)


def _untested(summary: RoundsSummary) -> Iterator[Fact]:
    if summary.untried:
        yield Fact("not tested", f"no round had {listed(summary.untried, 'or')}")
    yield Fact("not tested", first_names(summary.untested))
    if summary.left_out:
        triggers = Text(f": {'; '.join(omission.phrase for omission in summary.left_out)}", level=Level.SUMMARY)
        yield Fact(
            "not tested", [f"{count(len(summary.left_out), 'trigger')} of known bugs, because of --only-new", triggers]
        )
