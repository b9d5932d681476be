"""The first screen of a command with many runs, such as ``run --seeds`` or ``gate``."""

import os
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path

from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count
from quorumquake.harness.records.losses import is_permitted_loss
from quorumquake.harness.records.reach import total_reach
from quorumquake.reports.campaigns.findings import add_finding_notices, add_known_notices
from quorumquake.reports.campaigns.many_runs import (
    bugs_lines,
    effort_facts,
    findings_in,
    known_in,
    outcomes_headline,
    reported_in,
    warnings_in,
)
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.drill.result import LimitOutcome
from quorumquake.reports.terminal.first_screen import FirstScreen, fault_totals, some_of
from quorumquake.reports.words.advice import advice_on
from quorumquake.reports.words.reach import unseen_words
from quorumquake.reports.words.release_bugs import KNOWN_BUGS


def runs_screen(
    outcomes: Mapping[str, RunOutcome],
    code: ExitCode,
    tested: str,
    index: Path | None = None,
    limits: Sequence[LimitOutcome] = (),
) -> str:
    """Return the outcome of many runs in short.

    ``tested`` names their workloads and their cluster. ``index`` is the folder to index, by default the runs' parent.
    ``limits`` are those of a gate.
    """
    screen = FirstScreen(outcomes_headline(outcomes), code)
    bad = {
        name: outcome
        for name, outcome in outcomes.items()
        if outcome.code not in (ExitCode.VALID, ExitCode.INTERRUPTED)
    }
    if first := next((name for name, outcome in bad.items() if outcome.code == code), ""):
        _add_leading_run(screen, first, bad[first])
    add_finding_notices(screen, [*findings_in(outcomes.values()), *reported_in(outcomes.values())])
    for name, outcome in bad.items():
        if not outcome.findings:  # a limit or a requirement of a gate, which no report shows
            screen.notice("limit" if outcome.broken_limits else outcome.verdict, f"{name}: {outcome.summary}")
    for limit in limits:
        screen.notice("limit", limit.sentence, 2)
    _add_gaps_of_gate(screen, list(outcomes.values()))
    for phrase, runs in Counter(phrase for outcome in outcomes.values() for phrase in outcome.assumed).items():
        screen.notice("lost" if is_permitted_loss(phrase) else "assumed", f"in {count(runs, 'valid run')}: {phrase}")
    add_known_notices(screen, known_in(outcomes.values()), "run")
    for warning in warnings_in(outcomes.values()):
        screen.notice(warning.name, warning.text)
    for line in bugs_lines(outcomes.values()):
        screen.notice(KNOWN_BUGS, line, 2, least=2)
    screen.fact(
        "not valid", "; ".join(name for name, outcome in bad.items() if not (outcome.missing or outcome.dropped))
    )
    screen.fact("tested", tested)
    _add_coverage(screen, list(outcomes.values()))
    if folders := [Path(outcome.folder).parent for outcome in outcomes.values() if outcome.folder]:
        screen.verbatim("index", command_text("report", str(index or os.path.commonpath(folders) or ".")))
    return screen.text("The report of each run has the rest, and --details prints more.")


def _add_gaps_of_gate(screen: FirstScreen, outcomes: Sequence[RunOutcome]) -> None:
    """Say what to do about runs that a gate has dropped, or about events that it has missed."""
    budget = next((outcome for outcome in outcomes if outcome.dropped), None)
    if budget and budget.code == ExitCode.VALID:
        screen.notice("not run", budget.summary)
    if any(outcome.missing for outcome in outcomes):
        screen.incident("next", "Give the gate more faults or longer runs, or let it require less.")
    elif budget and budget.code != ExitCode.VALID:
        screen.incident("next", "Raise the budget, remove it, or name fewer seeds.")


def _add_leading_run(screen: FirstScreen, name: str, outcome: RunOutcome) -> None:
    """Add the explanation and the report of the run that decides the exit code of the command."""
    if outcome.findings:
        screen.incident("first", f"{name}: {outcome.headline}", 4)
        screen.incident("", outcome.summary, 4)
    if outcome.findings and outcome.code == ExitCode.UNKNOWN:
        screen.incident("next", advice_on(outcome.findings[0].doubts)[0], 2)
    screen.verbatim("report", outcome.report)


def _add_coverage(screen: FirstScreen, outcomes: Sequence[RunOutcome]) -> None:
    for name, text in effort_facts(outcomes).items():
        screen.fact(name, text)
    faults = sum((Counter(outcome.faults) for outcome in outcomes), Counter[str]())
    screen.fact("faults", fault_totals(faults))
    left_out = Counter(name for outcome in outcomes for name in outcome.left_out or ())
    names = [f"{name} in {count(runs, 'run')}" for name, runs in left_out.most_common()]
    screen.fact("not tested", some_of(names, after=", for lack of time"))
    if tables := [outcome.reach for outcome in outcomes if outcome.reach and outcome.code == ExitCode.VALID]:
        screen.fact("not seen", unseen_words(total_reach(tables)))
