"""The result of a suite, and its document."""

import os
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.harness.config.limits import LimitOutcome
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.core.text import abridged, count
from quorumquake.reports.campaigns.cases import cases_of
from quorumquake.reports.campaigns.conclusion import Conclusion
from quorumquake.reports.campaigns.findings import finding_notes, known_notes
from quorumquake.reports.campaigns.many_runs import (
    bugs_lines,
    coverage_facts,
    findings_in,
    known_in,
    losses_words,
    remarks_of,
    reported_in,
    runs_headline,
    warnings_in,
)
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.document.model import (
    Block,
    Command,
    Document,
    Fact,
    Level,
    Note,
    Row,
    Section,
    Table,
    Text,
    verdict_text,
)
from quorumquake.reports.words.advice import advice_on
from quorumquake.reports.words.known import known_labels
from quorumquake.reports.words.release_bugs import KNOWN_BUGS
from quorumquake.reports.words.verdicts import served_words

_NAMED_RUNS: Final = 3  # of those that are not valid, on the first screen


@dataclass(frozen=True)
class SuiteResult:
    """What the trials of a suite have shown.

    Attributes:
        outcomes: the outcomes of the trials, and the conclusions, by name.
        tested: the workloads, the cluster and the releases, in words.
        limits: the worst figure of each limit that all runs must keep.
        index: the folder with all runs, if their common parent is another one.
        unavailable: the faults that the cluster cannot have, as phrases with the reasons.
    """

    outcomes: Mapping[str, RunOutcome]
    tested: str = ""
    limits: Sequence[LimitOutcome] = ()
    index: Path | None = None
    unavailable: Sequence[str] = ()

    @property
    def runs(self) -> dict[str, RunOutcome]:
        """The outcomes of the trials."""
        return {name: outcome for name, outcome in self.outcomes.items() if not isinstance(outcome, Conclusion)}

    @property
    def conclusions(self) -> dict[str, Conclusion]:
        """The verdicts on several trials together."""
        return {name: outcome for name, outcome in self.outcomes.items() if isinstance(outcome, Conclusion)}

    @property
    def code(self) -> ExitCode:
        """The exit code of the worst outcome."""
        return worst_code(outcome.code for outcome in self.outcomes.values())

    @property
    def headline(self) -> str:
        """The runs by verdict, and a clause for each conclusion that matters."""
        runs = self.runs.values()
        found = [finding.name for run in runs if run.verdict == "anomaly" for finding in run.findings]
        clauses = dict.fromkeys(filter(None, (conclusion.clause() for conclusion in self.conclusions.values())))
        losses = sum(bool(run.permitted_loss) for run in runs)
        return "; ".join([runs_headline([run.verdict for run in runs], found), *clauses]) + losses_words(losses)

    def entries(self) -> list[dict[str, Any]]:
        """Return the outcomes as ``--format json`` prints them."""
        return [
            {"name": name, **msgspec.to_builtins(outcome), "tested": self.tested}
            for name, outcome in self.outcomes.items()
        ]


def suite_document(result: SuiteResult) -> Document:
    """Return the document: what went wrong, what qualifies the verdict, what was tested, and a table of the runs."""
    runs = result.runs
    bad = {name: run for name, run in runs.items() if run.code not in (ExitCode.VALID, ExitCode.INTERRUPTED)}
    leading = next((name for name, run in bad.items() if run.code == result.code), None)
    concluded = [block for name, conclusion in result.conclusions.items() for block in conclusion.blocks(name)]
    blocks = [
        *(() if leading is None else _incident(leading, bad[leading])),
        *finding_notes([*findings_in(runs.values()), *reported_in(runs.values())]),
        *_limit_notes(bad, result.limits),
        *_caveats(list(result.outcomes.values())),
        *(block for block in concluded if not isinstance(block, Section)),
        *_facts(result, list(bad)),
        *(block for block in concluded if isinstance(block, Section)),
        Section("Runs", [_table_of_runs(runs, leading), _table_of_known(list(runs.values()))]),
    ]
    footer = "The report of each run has the rest, and --details prints more."
    return Document(result.headline, result.code, blocks, cases=cases_of(result.outcomes), footer=footer)


def _incident(name: str, run: RunOutcome) -> Iterator[Block]:
    """Explain the run that decides the exit code."""
    if run.findings:
        yield Note("first", f"{name}: {run.headline}")
        yield Note("", run.summary, lines=4)
    if run.findings and run.code == ExitCode.UNKNOWN:
        yield Note("next", advice_on(run.findings[0].doubts)[0])
    yield Command("report", run.report)


def _limit_notes(bad: Mapping[str, RunOutcome], limits: Sequence[LimitOutcome]) -> Iterator[Note]:
    for name, run in bad.items():
        if not run.findings:  # only the suite objects to this run, so its report does not say why
            yield Note("limit" if run.broken_limits else run.verdict, f"{name}: {run.summary}")
    for limit in limits:
        yield Note("limit", limit.sentence)


def _caveats(outcomes: Sequence[RunOutcome]) -> Iterator[Note]:
    losses = {outcome.permitted_loss for outcome in outcomes}
    for phrase, runs in Counter(phrase for outcome in outcomes for phrase in outcome.assumed).items():
        yield Note("lost" if phrase in losses else "assumed", f"in {count(runs, 'valid run')}: {phrase}")
    yield from known_notes(known_in(outcomes), "run")
    for warning in warnings_in(outcomes):
        yield Note(warning.name, warning.text, lines=3)
    for line in bugs_lines(outcomes):
        yield Note(KNOWN_BUGS, line)


def _facts(result: SuiteResult, bad: Sequence[str]) -> Iterator[Block]:
    runs = list(result.runs.values())
    yield Fact("not valid", "; ".join(abridged(bad, _NAMED_RUNS, "and ")))
    anomalies = Counter(name for run in runs for name in run.anomalies).most_common()
    yield Fact("found", ", ".join(f"{name} in {count(times, 'run')}" for name, times in anomalies), level=Level.SUMMARY)
    yield Fact("tested", result.tested)
    yield from coverage_facts(runs)
    for phrase in result.unavailable:  # the screen has shown them before the first run
        yield Fact("not tested", f"faults that this cluster lacks: {phrase}", level=Level.SUMMARY)
    if parents := [Path(run.folder).parent for run in runs if run.folder]:
        yield Command("index", command_text("report", str(result.index or os.path.commonpath(parents) or ".")))


def _table_of_runs(runs: Mapping[str, RunOutcome], leading: str | None) -> Table:
    rows = []
    for name, run in runs.items():
        cells = [name, verdict_text(run.verdict), *_figures(run)]
        is_bad = run.code not in (ExitCode.VALID, ExitCode.INTERRUPTED)
        report = Text(f" Report: {run.report}" if is_bad and run.folder else "", level=Level.DETAILS)
        rows.append(Row(cells, [_why(run, is_explained=name == leading or not run.findings), report]))
    return Table(["run", "verdict", "ok", "served", "faults"], rows, figures=(2, 4), level=Level.SUMMARY)


def _figures(run: RunOutcome) -> list[str]:
    if not run.effort:
        return []
    served = "-" if run.effort.served_share is None else served_words(run.effort.served_share)
    served = "in part" if run.effort.served_in_part else served
    return [f"{run.effort.ok:,}", served, f"{sum(run.faults.values()):,}"]


def _why(run: RunOutcome, *, is_explained: bool) -> str:
    """Return why a run is not valid, unless a note has explained that, and what qualifies its verdict."""
    known = known_labels(run.known)
    remarks = "; ".join([*([f"known: {known}"] if known else []), *run.assumed, *remarks_of(run)])
    reasons = [] if is_explained else [f"{run.headline}.", run.summary]
    recognised = dict.fromkeys(finding.recognised.sentence for finding in run.findings if finding.recognised)
    return " ".join([*reasons, *recognised, remarks]).strip()


def _table_of_known(runs: Sequence[RunOutcome]) -> Table:
    rows = [
        Row([entry.name, entry.problem() or entry.words(len(runs))], Text(entry.example, level=Level.DETAILS))
        for entry in known_in(runs)
    ]
    return Table(["known", "matches"], rows, level=Level.SUMMARY)
