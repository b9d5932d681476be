"""``quorumquake drill``: measures what each failure costs, as often as the user asks."""

from collections.abc import Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, Final, override

from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.campaigns.announcements import tested_words
from quorumquake.harness.campaigns.parts import Part
from quorumquake.harness.campaigns.suite import Outputs, Suite, run_suite
from quorumquake.harness.campaigns.trial import RunTrial
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count, length
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.drill.limits import DrillLimit
from quorumquake.harness.drill.plan import PlannedDrill
from quorumquake.harness.drill.versus import conclude_drills, plan_sides
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.drill.table import table_of
from quorumquake.harness.run.plan import Plan, plan_run, used_client
from quorumquake.harness.run.run import Finished, run
from quorumquake.nemesis.drill import expected_words
from quorumquake.reports.campaigns.conclusion import Conclusion
from quorumquake.reports.campaigns.suite import SuiteResult
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.drill.in_suite import command_result
from quorumquake.reports.terminal.console import as_json, say, show
from quorumquake.reports.terminal.progress import LiveLine
from quorumquake.reports.words.verdicts import tested_cluster

_NEW_CLUSTER_NS: Final = 30 * SECOND  # about, to start the servers of a run, and to check it


def drill(
    typed: Mapping[str, Any],
    limits: Sequence[str],
    junit: Path | None,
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

    def plan() -> Suite:
        sides = plan_sides(typed, [DrillLimit.read(text) for text in limits])
        specs = [spec for side in sides for spec in side.parts]
        plans = list(map(plan_run, specs))  # a mistake in the options is reported once, not by every run
        return _DrillSuite(tested=tested_words(specs), parts=[Sides(sides, plans)], plans=plans, keeps_data_once=True)

    return run_suite(plan, typed, junit, markdown, dry_run=dry_run)


class _DrillSuite(Suite):
    """A suite whose result is the table of a drill, or the comparison of its sides."""

    @override
    def show_plan(self, output_format: str) -> ExitCode:
        for plan in self.plans:
            command = "" if RowOptions.read(plan.spec).rows else f"# {plan.spec.command_line()}\n"  # `run` has no rows
            show(as_json(plan.schedule) if output_format == "json" else command + plan.schedule.describe())
        return ExitCode.VALID

    @override
    def publish(self, result: SuiteResult, outputs: Outputs) -> ExitCode:
        return outputs.publish(*command_result(result))


class _WatchedTrial(RunTrial):
    """A run that shows its own progress, because it is long and the only one at its time."""

    def run(self, plan: Plan) -> Finished:
        with closing(LiveLine(plan.spec.time_limit_ns)) as line:
            return run(plan, line)


class Sides(Part):
    """The runs of a drill, or of its two sides. ``plans`` are those of the first repeat.

    The sides take turns, so that a drift of the machine hits both. Each run updates the files of its side, because all
    runs together can take hours.
    """

    def __init__(self, sides: Sequence[PlannedDrill], plans: Sequence[Plan] = ()) -> None:
        self._sides = sides
        self._plans = plans
        self._is_real = self.shows_progress = not sides[0].first.simulated
        self._outcomes: dict[str, RunOutcome] = {}
        self.trials = self._alternating()

    def _alternating(self) -> dict[str, RunTrial]:
        turns = zip(*(side.specs.items() for side in self._sides), strict=True)
        return {name: (_WatchedTrial if self._is_real else RunTrial)(spec) for turn in turns for name, spec in turn}

    @override
    def announce(self) -> None:
        sides, plans = self._sides, self._plans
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
        possible = [row.name for drill_plan in drills for row in drill_plan.rows if not row.why_not]
        for limit in planned.limits:
            if limit.failure and limit.failure not in possible:
                say(f"warning: the limit {limit.text!r} will be unknown, because {limit.failure} does not run")

    @override
    def open(self) -> None:
        for side in self._sides:
            side.open_folder()
        self.trials = self._alternating()

    @override
    def judge(self, name: str, outcome: RunOutcome) -> RunOutcome:
        self._outcomes[name] = outcome
        side = next(side for side in self._sides if name in side.specs)
        if outcome.code == ExitCode.INTERRUPTED:
            self.has_stopped = self._is_real
        elif not self._is_real:
            side.save(self._outcomes)  # the page would take longer than a simulated run
        elif len(self._outcomes) < len(self.trials):
            self._after_real_run(side, outcome)
        return outcome

    def _after_real_run(self, side: PlannedDrill, outcome: RunOutcome) -> None:
        number, runs, has_sides = len(self._outcomes), len(self.trials), len(self._sides) > 1
        which = f"{'repeat' if runs == side.repeats else 'run'} {number} of {runs}"
        which += f" (side {'B' if side.against else 'A'})" if has_sides else ""
        say(f"{which} took {length(round(outcome.took_s * SECOND))}: {outcome.verdict}")
        why_stop = _why_no_further_run(outcome, has_new_servers=side.first.cluster_choice.new_servers)
        if has_sides and number <= len(self._sides) and outcome.verdict == "failed":
            why_stop = why_stop or "the first run of a side failed, perhaps because of its settings"
        if why_stop:
            say(f"no further run begins, because {why_stop}")
            self.has_stopped = True
        else:
            side.conclude(self._outcomes, has_ended=False)

    @override
    def conclude(self, outcomes: Mapping[str, RunOutcome]) -> Mapping[str, Conclusion]:
        return conclude_drills(self._sides, outcomes)


def _why_no_further_run(outcome: RunOutcome, *, has_new_servers: bool) -> str:
    """Return why the drill must stop after a run; empty if it may go on."""
    if outcome.code == ExitCode.USAGE:
        return "the servers refuse these options"
    table = table_of(read_results(RunFolder(Path(outcome.folder)))) if outcome.folder else None
    if table and table.is_overloaded:
        return "the cluster does not keep this rate of payments even without a fault"
    is_sound = outcome.code == ExitCode.VALID and table and all(row.state != "unknown" for row in table.rows)
    return "" if has_new_servers or is_sound else "this one may have left the cluster unwell"
