"""``quorumquake drill``: measures what each failure costs, as often as the user asks."""

import dataclasses
from collections.abc import Mapping, Sequence
from contextlib import closing, nullcontext
from pathlib import Path
from statistics import fmean
from typing import Any, Final

from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.campaigns.batch import announce_notes, run_trials, tested_words
from quorumquake.harness.campaigns.processes import processes
from quorumquake.harness.campaigns.trial import RunTrial
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.text import count, length
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.drill.limits import DrillLimit
from quorumquake.harness.drill.plan import PlannedDrill
from quorumquake.harness.drill.versus import conclude_drills, plan_sides
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.drill.table import table_of
from quorumquake.harness.records.live import Progress
from quorumquake.harness.run.announcement import announce_broken_limits
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.plan import Plan, plan_run, used_client
from quorumquake.harness.run.run import Finished, run
from quorumquake.harness.system import machine_clock
from quorumquake.nemesis.drill import expected_words
from quorumquake.reports.campaigns.live_runs import LiveRuns
from quorumquake.reports.campaigns.suite import SuiteResult
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.document.publish import publish
from quorumquake.reports.drill.in_suite import SidesConclusion, command_document
from quorumquake.reports.terminal.console import as_json, say, show
from quorumquake.reports.terminal.progress import LiveLine
from quorumquake.reports.words.verdicts import tested_cluster

_NEW_CLUSTER_NS: Final = 30 * SECOND  # about, to start the servers of a run, and to check it


class _WatchedTrial(RunTrial):
    """A run that shows its own progress, because it is long and the only one at its time."""

    def run(self, plan: Plan) -> Finished:
        with closing(LiveLine(plan.spec.time_limit_ns)) as line:
            return run(plan, line)


def drill(
    typed: Mapping[str, Any],
    limits: Sequence[str],
    junit_file: Path | None,
    *,
    markdown: Path | None = None,
    dry_run: bool,
) -> ExitCode:
    """Carry out the repeats of a drill, print its table, and write it as JSON and as a page.

    With ``versus``, do that for two sides, and print their comparison.

    Raises:
        UsageError: an option or a limit is wrong.
        EnvironmentFailure: the cluster does not answer, or the folder cannot be made.
    """
    if dry_run and junit_file:
        raise UsageError("--junit does not go together with --dry-run")
    as_text = typed.get("format") != "json"
    with without_engine(say) if dry_run else nullcontext():
        sides = plan_sides(typed, [DrillLimit.read(text) for text in limits])
        parts = [spec for side in sides for spec in side.parts]
        plans = list(map(plan_run, parts))  # a mistake in the options is reported once, not by every run
    _announce(sides, plans)
    if dry_run:
        for plan in plans:
            # `run` takes no rows.
            command = "" if RowOptions.read(plan.spec).rows else f"# {plan.spec.command_line()}\n"
            show(command + plan.schedule.describe() if as_text else as_json(plan.schedule))
        return ExitCode.VALID
    for side in sides:
        side.open_folder()
    outcomes = _simulate(sides) if parts[0].simulated else _run_in_turn(sides)
    entries = conclude_drills(sides, outcomes)
    announce_broken_limits(limit for entry in entries.values() for limit in entry.broken_limits)
    *_, last = entries.values()
    result = last.comparison if isinstance(last, SidesConclusion) else last.drill
    document = command_document(entries, SuiteResult(outcomes, tested_words(parts)))
    return publish(document, json=None if as_text else result, junit=junit_file, markdown=markdown)


def _announce(sides: Sequence[PlannedDrill], plans: Sequence[Plan]) -> None:
    planned, spec = sides[0], sides[0].first
    drills = [plan.schedule.drill for plan in plans if plan.schedule.drill]
    if kubernetes := facilities_of(plans[0].cluster).kubernetes:
        say(kubernetes.whereabouts())
    repeats = f", {count(planned.repeats, 'repeat')}" if planned.repeats > 1 else ""
    repeats += " of each side in turn" if sides[1:] else ""
    around_ns = _NEW_CLUSTER_NS if spec.cluster_choice.new_servers else 0
    expected_ns = planned.repeats * sum(drill_plan.expected_ns + around_ns for drill_plan in drills)
    minutes = "" if spec.simulated else f", {expected_words(expected_ns, spec.preload)}"
    say(f"drill{tested_cluster(spec.cluster)}{used_client(spec)}, seed {spec.seed}{repeats}{minutes}")
    for note in dict.fromkeys(note for part in (*plans, *sides) for note in part.notes):
        say(note)
    announce_notes([plan.cluster for plan in plans], [plan.spec for plan in plans])
    possible = [row.name for drill_plan in drills for row in drill_plan.rows if not row.why_not]
    for limit in planned.limits:
        if limit.failure and limit.failure not in possible:
            say(f"warning: the limit {limit.text!r} will be unknown, because {limit.failure} does not run")


def _alternating(sides: Sequence[PlannedDrill]) -> dict[str, RunSpec]:
    """Return all runs in their order. The sides take turns, so that a drift of the machine hits both."""
    turns = zip(*(side.specs.items() for side in sides), strict=True)
    return dict(run for turn in turns for run in turn)


def _simulate(sides: Sequence[PlannedDrill]) -> dict[str, RunOutcome]:
    specs = _alternating(sides)
    ended: dict[str, RunOutcome] = {}

    def record(name: str, outcome: RunOutcome) -> None:
        ended[name] = outcome
        live.end(name, outcome)
        if outcome.code != ExitCode.INTERRUPTED:
            next(side for side in sides if name in side.specs).save(ended)

    with LiveRuns(len(specs)) as live, processes(simulated=True) as executor:
        return run_trials({name: RunTrial(spec) for name, spec in specs.items()}, executor, record)


def _run_in_turn(sides: Sequence[PlannedDrill]) -> dict[str, RunOutcome]:
    """Carry out the repeats on real servers. The files are written after each, because all together can take hours."""
    outcomes: dict[str, RunOutcome] = {}
    specs = _alternating(sides)
    has_data = False
    with processes(simulated=False) as executor:
        for number, (name, spec) in enumerate(specs.items(), start=1):
            took_s = [outcome.took_s for outcome in outcomes.values()]
            ends_at = machine_clock.time() + fmean(took_s) * (len(specs) - len(took_s)) if took_s else None
            Progress(len(took_s), len(specs), ends_at).announce()
            trial = _WatchedTrial(dataclasses.replace(spec, no_keep_data=True) if has_data else spec)
            outcome = outcomes[name] = run_trials({name: trial}, executor, lambda *_: None)[name]
            if outcome.code == ExitCode.INTERRUPTED or number == len(specs):
                break
            planned = next(side for side in sides if name in side.specs)
            which = f"{'repeat' if len(specs) == planned.repeats else 'run'} {number} of {len(specs)}"
            which += f" (side {'AB'[sides.index(planned)]})" if sides[1:] else ""
            say(f"{which} took {length(round(outcome.took_s * SECOND))}: {outcome.verdict}")
            why_stop = _why_no_further_run(outcome, has_new_servers=spec.cluster_choice.new_servers)
            if sides[1:] and number <= len(sides) and outcome.verdict == "failed":
                why_stop = why_stop or "the first run of a side failed, perhaps because of its settings"
            if why_stop:
                say(f"no further run begins, because {why_stop}")
                break
            has_data = has_data or bool(outcome.folder and RunFolder(Path(outcome.folder)).data.is_dir())
            planned.conclude(outcomes, has_ended=False)
    return outcomes


def _why_no_further_run(outcome: RunOutcome, *, has_new_servers: bool) -> str:
    """Return why the drill must stop after a run; empty if it may go on."""
    if outcome.code == ExitCode.USAGE:
        return "the servers refuse these options"
    table = table_of(read_results(RunFolder(Path(outcome.folder)))) if outcome.folder else None
    if table and table.is_overloaded:
        return "the cluster does not keep this rate of payments even without a fault"
    is_sound = outcome.code == ExitCode.VALID and table and all(row.state != "unknown" for row in table.rows)
    return "" if has_new_servers or is_sound else "this one may have left the cluster unwell"
