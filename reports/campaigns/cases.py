"""The outcomes of many runs, and the findings of a search, as tests for CI."""

from collections.abc import Iterator, Mapping, Sequence

from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.reports.campaigns.conclusion import Conclusion
from quorumquake.reports.campaigns.listed import ListedFinding
from quorumquake.reports.campaigns.many_runs import known_in, remarks_of, reported_in, reported_phrase
from quorumquake.reports.campaigns.trial import RunOutcome, verdict_of
from quorumquake.reports.document.model import Case
from quorumquake.reports.words.known_matches import KnownEntry


def cases_of(outcomes: Mapping[str, RunOutcome]) -> list[Case]:
    """Return a test for each outcome, and a skipped test for each finding that is accepted or only reported.

    CI systems list skipped tests, so a known bug is not forgotten.
    """
    cases: list[Case] = []
    for name, outcome in outcomes.items():
        cases.append(_case_of(name, outcome))
        if isinstance(outcome, Conclusion):
            cases += outcome.cases(name)
    runs = [outcome for outcome in outcomes.values() if not isinstance(outcome, Conclusion)]
    return [*cases, *map(_reported_case, reported_in(runs)), *known_cases(known_in(runs), len(runs))]


def _case_of(name: str, outcome: RunOutcome) -> Case:
    remarks = remarks_of(outcome)
    if outcome.code == ExitCode.VALID:
        return Case(name, output=[outcome.headline, *remarks] if outcome.assumed else remarks, took_s=outcome.took_s)
    state = "failure" if outcome.code == ExitCode.ANOMALY else "error"
    details = [outcome.summary, outcome.report]
    return Case(name, state, outcome.verdict, outcome.headline, details=details, output=remarks, took_s=outcome.took_s)


def search_case(name: str, code: ExitCode, message: str, *details: str) -> Case:
    """Return the test for a finding or a search that has this exit code."""
    if code == ExitCode.VALID:
        return Case(name)
    state = "failure" if code == ExitCode.ANOMALY else "error"
    return Case(name, state, verdict_of(code), message, details=[line for line in details if line])


def own_code(code: ExitCode, of_findings: Sequence[ExitCode]) -> ExitCode:
    """Return the exit code of the test for the search itself. It passes if the tests of findings explain ``code``."""
    return ExitCode.VALID if of_findings and worst_code(of_findings) == code else code


def _reported_case(listed: ListedFinding) -> Case:
    name, summary = f"{listed.status}: {listed.title}", listed.finding.summary
    message = f"{reported_phrase(listed.finding)}; {listed.where}"
    return Case(name, "skipped", "reported", message, details=[summary], group="reported", warning=(message, summary))


def known_cases(entries: Sequence[KnownEntry], runs: int) -> Iterator[Case]:
    """Yield a skipped test for each entry of ``--known``, with its matches in so many ``runs``."""
    for entry in entries:
        warning = ("known anomalies", entry.warning()) if entry.problem() else None
        name, message = f"known: {entry.name}", entry.problem() or entry.words(runs)
        yield Case(name, "skipped", "known", message, details=[entry.example], group="known", warning=warning)
