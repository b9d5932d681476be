"""What many runs have found: their findings, warnings and effort, added up."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.grouping import group_pairs
from quorumquake.harness.core.known import without_numbers
from quorumquake.harness.core.text import count, listed, printable
from quorumquake.harness.records.reach import total_reach
from quorumquake.reports.campaigns.listed import ListedFinding
from quorumquake.reports.campaigns.trial import RunOutcome, RunWarning, verdict_counts
from quorumquake.reports.document.lists import verified_faults
from quorumquake.reports.document.model import Fact, Level, Text, facts
from quorumquake.reports.words.advisory import advisory_title
from quorumquake.reports.words.known_matches import KnownEntry, entries_of
from quorumquake.reports.words.reach import unseen_words
from quorumquake.reports.words.verdicts import served_words

_TEXT: Final = 1_000  # characters of an explanation


def runs_headline(verdicts: Sequence[str], found: Sequence[str] = ()) -> str:
    """Count the runs by verdict, and name the anomalies ``found``: ``20 runs: 1 with an anomaly and 19 valid``."""
    return f"{count(len(verdicts), 'run')}: {verdict_counts(Counter(verdicts), found)}"


def losses_words(runs: int) -> str:
    """Return the end of a headline if this many runs have a permitted loss."""
    return f"; {count(runs, 'run')} lost transfers, which TiKV permits" if runs else ""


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
    groups = group_pairs((finding.key, finding) for outcome in outcomes for finding in outcome.reported or ())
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
    in_part = any(effort.served_in_part for effort in efforts)
    worst = " in the worst run" if len(shares) > 1 and min(shares) < 1 else ""
    texts = {
        "versions": "; ".join(dict.fromkeys(effort.versions for effort in efforts if effort.versions)),
        "operations": f"{sum(done):,} ok" + (f"; {min(done):,} in the run with the fewest" if len(done) > 1 else ""),
        "served": served_words(min(shares), in_part=in_part) + worst if shares else "",
    }
    return {name: text for name, text in texts.items() if text}


def coverage_facts(runs: Sequence[RunOutcome]) -> Iterator[Fact]:
    """Yield how hard these runs have tested: their effort, their faults, and what they have not reached."""
    yield from facts(effort_facts(runs))
    faults = sum((Counter(run.faults) for run in runs), Counter[str]())
    if faults or any(run.effort for run in runs):
        yield Fact("faults", verified_faults(faults))
    missed = Counter(name for run in runs for name in run.left_out or ())
    left_out = group_pairs((times, name) for name, times in missed.most_common())
    if phrases := [f"{listed(names)} in {count(times, 'run')}" for times, names in left_out.items()]:
        advice = Text(". Raise --time-limit, or name them with --nemesis.", level=Level.DETAILS)
        yield Fact("not tested", [f"{'; '.join(phrases)}, for lack of time", advice])
    if tables := [run.reach for run in runs if run.reach and run.code == ExitCode.VALID]:
        yield Fact("not seen", unseen_words(total_reach(tables)))


def known_in(outcomes: Iterable[RunOutcome]) -> list[KnownEntry]:
    """Return the entries of ``--known``, each with its matches added up over these runs."""
    return entries_of([outcome.known for outcome in outcomes])


def remarks_of(outcome: RunOutcome) -> list[str]:
    """Return a phrase for each broken rule that a run only reports, and for each of its warnings."""
    warnings = [printable(f"{warning.name}: {warning.text}", _TEXT) for warning in shown_warnings(outcome)]
    return [*map(reported_phrase, outcome.reported or ()), *warnings]
