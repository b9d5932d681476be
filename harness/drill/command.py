"""``quorumquake drill``: measures what each failure costs, as often as the user asks."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from contextlib import closing, nullcontext
from pathlib import Path
from typing import Any

from quorumquake.checkers.drill.service import why_no_baseline
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.campaigns.batch import announce_notes, run_trials, tested_words, write_for_ci
from quorumquake.harness.campaigns.processes import processes
from quorumquake.harness.campaigns.trial import RunTrial
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.text import count, length
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.drill.limits import DrillLimit
from quorumquake.harness.drill.plan import PlannedDrill, as_outcome
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.drill.table import table_of
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.plan import Plan, plan_run, used_client
from quorumquake.harness.run.run import Finished, run
from quorumquake.nemesis.drill import expected_words
from quorumquake.reports.campaigns.live_runs import LiveRuns
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.drill.screen import drill_screen
from quorumquake.reports.terminal.console import as_json, say, show
from quorumquake.reports.terminal.progress import LiveLine
from quorumquake.reports.words.verdicts import tested_cluster


class _WatchedTrial(RunTrial):
    """A run that shows its own progress, because it is long and the only one at its time."""

    def run(self, plan: Plan) -> Finished:
        with closing(LiveLine(plan.spec.time_limit_ns)) as line:
            return run(plan, line)


def drill(typed: Mapping[str, Any], limits: Sequence[str], junit_file: Path | None, *, dry_run: bool) -> ExitCode:
    """Carry out the repeats of a drill, print its table, and write it as JSON and as a page.

    Raises:
        UsageError: an option or a limit is wrong.
        EnvironmentFailure: the cluster does not answer, or the folder cannot be made.
    """
    if dry_run and junit_file:
        raise UsageError("--junit does not go together with --dry-run")
    as_text = typed.get("format") != "json"
    with without_engine(say) if dry_run else nullcontext():
        planned = PlannedDrill(typed, [DrillLimit.read(text) for text in limits])
        plans = list(map(plan_run, planned.parts))  # a mistake in the options is reported once, not by every run
    _announce(planned, plans)
    if dry_run:
        for plan in plans:
            show(f"# {plan.spec.command_line()}\n{plan.schedule.describe()}" if as_text else as_json(plan.schedule))
        return ExitCode.VALID
    planned.open_folder()
    outcomes = _simulate(planned) if planned.first.simulated else _run_in_turn(planned)
    result = planned.conclude(outcomes)
    code = write_for_ci(
        outcomes | {planned.name: as_outcome(result)}, junit_file, result.code, tested_words(planned.parts)
    )
    show(drill_screen(result) if as_text else as_json(result))
    return code


def _announce(planned: PlannedDrill, plans: Sequence[Plan]) -> None:
    spec = planned.first
    drills = [plan.schedule.drill for plan in plans if plan.schedule.drill]
    if kubernetes := facilities_of(plans[0].cluster).kubernetes:
        say(kubernetes.whereabouts())
    repeats = f", {count(planned.repeats, 'repeat')}" if planned.repeats > 1 else ""
    expected_ns = planned.repeats * sum(drill_plan.expected_ns for drill_plan in drills)
    minutes = "" if spec.simulated else f", {expected_words(expected_ns, spec.preload)}"
    say(f"drill{tested_cluster(spec.cluster)}{used_client(spec)}, seed {spec.seed}{repeats}{minutes}")
    for note in dict.fromkeys(note for plan in plans for note in plan.notes):
        say(note)
    announce_notes([plan.cluster for plan in plans], planned.parts)
    possible = [row.name for drill_plan in drills for row in drill_plan.rows if not row.why_not]
    for limit in planned.limits:
        if limit.failure and limit.failure not in possible:
            say(f"warning: the limit {limit.text!r} will be unknown, because {limit.failure} does not run")


def _simulate(planned: PlannedDrill) -> dict[str, RunOutcome]:
    ended: dict[str, RunOutcome] = {}

    def record(name: str, outcome: RunOutcome) -> None:
        ended[name] = outcome
        live.end(name, outcome)
        if outcome.code != ExitCode.INTERRUPTED:
            planned.save(ended)

    with LiveRuns(len(planned.specs)) as live, processes(simulated=True) as executor:
        return run_trials({name: RunTrial(spec) for name, spec in planned.specs.items()}, executor, record)


def _run_in_turn(planned: PlannedDrill) -> dict[str, RunOutcome]:
    """Carry out the repeats on real servers. The files are written after each, because all together can take hours."""
    outcomes: dict[str, RunOutcome] = {}
    has_data = False
    with processes(simulated=False) as executor:
        for number, (name, spec) in enumerate(planned.specs.items(), start=1):
            trial = _WatchedTrial(dataclasses.replace(spec, no_keep_data=True) if has_data else spec)
            outcome = outcomes[name] = run_trials({name: trial}, executor, lambda *_: None)[name]
            if outcome.code == ExitCode.INTERRUPTED or number == len(planned.specs):
                break
            which = f"{'run' if planned.parts[1:] else 'repeat'} {number} of {len(planned.specs)}"
            say(f"{which} took {length(round(outcome.took_s * SECOND))}: {outcome.verdict}")
            if why_stop := _why_no_further_run(outcome, has_new_servers=spec.cluster_choice.new_servers):
                say(f"no further run begins, because {why_stop}")
                break
            has_data = has_data or bool(outcome.folder and RunFolder(Path(outcome.folder)).data.is_dir())
            planned.conclude(outcomes, has_ended=False)
    return outcomes


def _why_no_further_run(outcome: RunOutcome, *, has_new_servers: bool) -> str:
    """Return why the drill must stop after a run; empty if it may go on."""
    table = table_of(read_results(RunFolder(Path(outcome.folder)))) if outcome.folder else None
    if table and table.baseline and why_no_baseline(table.baseline.due, table.baseline.failed, table.payments):
        return "the cluster does not keep this rate of payments even without a fault"
    is_sound = outcome.code == ExitCode.VALID and table and all(row.state != "unknown" for row in table.rows)
    return "" if has_new_servers or is_sound else "this one may have left the cluster unwell"
