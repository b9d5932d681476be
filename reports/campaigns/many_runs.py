"""What many runs have found: their findings, warnings and effort added up, and the whole summary as text."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import CRASHES, Finding
from quorumquake.harness.core.known import without_numbers
from quorumquake.harness.core.text import count, listed, printable
from quorumquake.harness.records.losses import is_permitted_loss
from quorumquake.harness.records.reach import total_reach
from quorumquake.reports.campaigns.findings import add_finding_lines
from quorumquake.reports.campaigns.listed import ListedFinding
from quorumquake.reports.campaigns.trial import RunOutcome, RunWarning, verdict_counts, verdict_of
from quorumquake.reports.drill.result import LimitOutcome
from quorumquake.reports.terminal.text_page import Page
from quorumquake.reports.words.advisory import advisory_title
from quorumquake.reports.words.known_matches import KnownEntry, entries_of
from quorumquake.reports.words.reach import missed_words
from quorumquake.reports.words.release_bugs import KNOWN_BUGS
from quorumquake.reports.words.verdicts import left_out_words, served_words

STYLES: Final = {
    "valid": "green",
    "anomaly": "bold red",
    "broken limit": "bold red",
    "unknown": "yellow",
    "failed": "yellow",
    "interrupted": "yellow",
}
_OF_DRILLS: Final = {"broken limit": "; a drill broke a limit", "unknown": "; a drill is unknown"}
_TEXT: Final = 1_000  # characters of an explanation


def runs_headline(verdicts: Sequence[str], found: Sequence[str] = ()) -> str:
    """Count the runs by verdict, and name the anomalies ``found``: ``20 runs: 1 with an anomaly and 19 valid``."""
    return f"{count(len(verdicts), 'run')}: {verdict_counts(Counter(verdicts), found)}"


def outcomes_headline(outcomes: Mapping[str, RunOutcome]) -> str:
    """Return ``runs_headline`` for these runs, and say if they have missed what a gate or a drill requires."""
    runs = [run for run in outcomes.values() if not (run.missing or run.drill or run.comparison or run.dropped)]
    found = [finding.name for run in runs if run.verdict == "anomaly" for finding in run.findings]
    missed = "; the gate requires more" if any(outcome.missing for outcome in outcomes.values()) else ""
    if dropped := sum(len(outcome.dropped or ()) for outcome in outcomes.values()):
        missed += f"; the budget dropped {dropped:,} more"
    drills = {outcome.verdict for outcome in outcomes.values() if outcome.drill}
    missed += "".join(words for verdict, words in _OF_DRILLS.items() if verdict in drills)
    compared = (entry.headline.removeprefix("Unknown: ") for entry in outcomes.values() if entry.comparison)
    missed += "".join(f"; {headline.partition('; ')[0]}" for headline in compared)
    losses = sum(any(map(is_permitted_loss, run.assumed)) for run in runs)
    return runs_headline([run.verdict for run in runs], found) + missed + losses_words(losses)


def losses_words(runs: int) -> str:
    """Return the end of a headline if this many runs have a permitted loss."""
    return f"; {count(runs, 'run')} lost transfers, which TiKV permits" if runs else ""


def missed_by_all(outcomes: Iterable[RunOutcome]) -> str:
    """Name the server events that no valid run has seen or measured; empty if there are none."""
    tables = [outcome.reach for outcome in outcomes if outcome.reach and outcome.code == ExitCode.VALID]
    return missed_words(total_reach(tables), " in any valid run") if tables else ""


def runs_text(
    outcomes: Mapping[str, RunOutcome], code: ExitCode, tested: str = "", limits: Sequence[LimitOutcome] = ()
) -> str:
    """Return a summary with the ``limits`` of a gate, and an explanation of each run that is not valid."""
    page = Page()
    page.add(
        f"{outcomes_headline(outcomes)} (exit code {int(code)})",
        style=STYLES[verdict_of(code)],
    )
    counts = Counter(name for outcome in outcomes.values() for name in outcome.anomalies)
    if found := [f"{name} in {count(runs, 'run')}" for name, runs in counts.most_common()]:
        page.add(f"found: {listed(found)}")
    findings = findings_in(outcomes.values())
    # The names above do not distinguish two crashes, or a known bug from a new one.
    if any(row.finding.name in CRASHES or row.finding.recognised for row in findings):
        add_finding_lines(page, findings)
    for phrase, runs in Counter(phrase for outcome in outcomes.values() for phrase in outcome.assumed).items():
        page.add(f"in {count(runs, 'valid run')}: {printable(phrase, _TEXT)}")
    interrupted = [outcome for outcome in outcomes.values() if outcome.code == ExitCode.INTERRUPTED]
    if interrupted:
        page.add(f"{len(outcomes) - len(interrupted)} of {count(len(outcomes), 'run')} ended before the interruption")
    left_out = Counter(name for outcome in outcomes.values() for name in outcome.left_out or ())
    page.add(left_out_words([f"{name} in {count(runs, 'run')}" for name, runs in left_out.most_common()]))
    page.add(missed_by_all(outcomes.values()))
    for limit in limits:
        page.add(f"limit: {limit.sentence}")
    page.add(tested and f"tested: {tested}")
    _add_remarks(page, list(outcomes.values()))
    for name, outcome in outcomes.items():
        if outcome.dropped or outcome.code not in (ExitCode.VALID, ExitCode.INTERRUPTED):
            page.blank()
            page.add(f"{name}: {outcome.headline}")
            page.add(printable(outcome.summary, _TEXT), indent=2)
            for sentence in dict.fromkeys(
                finding.recognised.sentence for finding in outcome.findings if finding.recognised
            ):
                page.add(sentence, indent=2)
            if outcome.folder:
                page.verbatim("  report", outcome.report)
    _add_known(page, outcomes)
    return page.text().rstrip("\n")


def _add_remarks(page: Page, outcomes: Sequence[RunOutcome]) -> None:
    """Add the findings that are only reported, the warnings, and how hard the runs have tested."""
    for row in reported_in(outcomes):
        page.add(f"{row.status}: {reported_phrase(row.finding)}; {row.where}")
    for warning in warnings_in(outcomes):
        page.add(f"{warning.name}: {printable(warning.text, _TEXT)}")
    for line in bugs_lines(outcomes):
        page.add(f"{KNOWN_BUGS}: {printable(line, _TEXT)}")
    for name, text in effort_facts(outcomes).items():
        page.add(f"{name}: {printable(text, _TEXT)}")


def findings_in(outcomes: Iterable[RunOutcome]) -> list[ListedFinding]:
    """Return each distinct finding of these runs, with the number of runs that had it."""
    groups: dict[tuple[str, ...], list[ListedFinding]] = {}
    for outcome in outcomes:
        for finding in outcome.findings:
            listed_ = ListedFinding(finding, outcome.code, "", is_planted=bool(outcome.planted))
            groups.setdefault(finding.key, []).append(listed_)
    return [group[0]._replace(where=f"in {count(len(group), 'run')}") for group in groups.values()]


def reported_in(outcomes: Iterable[RunOutcome]) -> list[ListedFinding]:
    """Return each broken rule that these runs only report, with the number of runs that broke it."""
    groups: dict[tuple[str, ...], list[Finding]] = {}
    for outcome in outcomes:
        for finding in outcome.reported or ():
            groups.setdefault(finding.key, []).append(finding)
    return [ListedFinding(group[0], ExitCode.VALID, f"in {count(len(group), 'run')}") for group in groups.values()]


def reported_phrase(finding: Finding) -> str:
    """Name a finding that is only reported, and the known bug that it matches or resembles."""
    like = f"; {finding.recognised.brief}" if finding.recognised else ""
    # The signature of a program begins with its anomaly.
    title = finding.signature if finding.program else advisory_title(finding.name, finding.signature)
    return printable(f"{title}, only reported{like}", _TEXT)


def warnings_in(outcomes: Iterable[RunOutcome]) -> list[RunWarning]:
    """Return the warnings of these runs, each with its number of runs. Merge warnings that differ only in numbers."""
    groups: dict[tuple[str, str], dict[int, str]] = {}
    for run, outcome in enumerate(outcomes):
        for warning in shown_warnings(outcome):
            groups.setdefault((warning.name, without_numbers(warning.text)), {}).setdefault(run, warning.text)
    merged = []
    for (name, _), by_run in groups.items():
        first, *others = dict.fromkeys(by_run.values())
        merged.append(RunWarning(name, f"in {count(len(by_run), 'run')}{', for example' if others else ''}: {first}"))
    return merged


def shown_warnings(outcome: RunOutcome) -> list[RunWarning]:
    """Return the warnings of a run, and one for each kind of anomaly that a valid run has tolerated."""
    tolerated = outcome.anomalies if outcome.code == ExitCode.VALID else []
    return [*(RunWarning("tolerated", name) for name in tolerated), *(outcome.warnings or ())]


def bugs_lines(outcomes: Iterable[RunOutcome]) -> list[str]:
    """Return a line on the known bugs of each release that these runs have tested."""
    return list(
        dict.fromkeys(outcome.effort.known_bugs for outcome in outcomes if outcome.effort and outcome.effort.known_bugs)
    )


def effort_facts(outcomes: Iterable[RunOutcome]) -> dict[str, str]:
    """Return the tested versions, the number of successful operations and the worst availability, by their labels."""
    efforts = [outcome.effort for outcome in outcomes if outcome.effort]
    if not efforts:
        return {}
    done = [effort.ok for effort in efforts]
    shares = [effort.served_share for effort in efforts if effort.served_share is not None]
    worst = " in the worst run" if len(shares) > 1 and min(shares) < 1 else ""
    facts = {
        "versions": "; ".join(dict.fromkeys(effort.versions for effort in efforts if effort.versions)),
        "operations": f"{sum(done):,} ok" + (f"; {min(done):,} in the run with the fewest" if len(done) > 1 else ""),
        "served": served_words(min(shares)) + worst if shares else "",
    }
    return {name: text for name, text in facts.items() if text}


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


def tested_facts(outcomes: Mapping[str, RunOutcome], tested: str) -> dict[str, str]:
    """Return by name what was tested, and which versions real servers have reported."""
    facts = {"tested": tested, "versions": effort_facts(outcomes.values()).get("versions", "")}
    return {name: printable(fact, _TEXT) for name, fact in facts.items() if fact}


def remarks_of(outcome: RunOutcome) -> list[str]:
    """Return a phrase for each broken rule that a run only reports, and for each of its warnings."""
    warnings = [printable(f"{warning.name}: {warning.text}", _TEXT) for warning in shown_warnings(outcome)]
    return [*map(reported_phrase, outcome.reported or ()), *warnings]
