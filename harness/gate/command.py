"""A gate for a release: a file says which runs must be valid, and which limits they must keep."""

import itertools
import math
from collections.abc import Iterator, Mapping, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import Any, Final, NamedTuple

from quorumquake.harness.campaigns.batch import (
    announce_notes,
    publish,
    slots_for,
    tested_words,
)
from quorumquake.harness.campaigns.fair_sides import for_both_sides
from quorumquake.harness.campaigns.missing_faults import announce_left_out, announce_skipped_faults
from quorumquake.harness.campaigns.processes import processes
from quorumquake.harness.config.command_options import output_of
from quorumquake.harness.config.given_options import read_file, read_options, with_typed
from quorumquake.harness.config.option_types import DURATION, SEEDS
from quorumquake.harness.config.options import KNOWN, RUN, SERVERS, RunSpec
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.text import count, length
from quorumquake.harness.drill.in_gate import plan_drills
from quorumquake.harness.drill.plan import PlannedDrill
from quorumquake.harness.drill.versus import conclude_drills
from quorumquake.harness.gate.file import UNNAMED_FAULTS, USUAL_SEEDS, GateFile, read_gate
from quorumquake.harness.gate.limits import GateLimit, Requirement, judge_limit, unmeasured, unmet
from quorumquake.harness.gate.lockstep import LockstepTrial, plan_lockstep
from quorumquake.harness.gate.result import StoredGate, dropped_by_budget
from quorumquake.harness.gate.runner import GateRunner, run_lockstep, run_round
from quorumquake.harness.history.run_folder import make_latest_above
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.plan import Plan, added_workloads, plan_run, spec_of, used_client
from quorumquake.harness.run.shared_options import shared_options
from quorumquake.harness.stored.options import with_todays_names
from quorumquake.harness.system import machine_clock
from quorumquake.harness.system.slot import Slot
from quorumquake.reports.campaigns.live_runs import LiveRuns
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.terminal.console import as_json, say, show

_OF_WORKLOADS: Final = ("workload-opt", "model", "fail-fast")  # options that suit only the workloads of the file


class _PlannedGate(NamedTuple):
    """What a gate file asks for, after all checks. ``of_seeds`` has the runs of each seed, apart from drills."""

    file: GateFile
    limits: list[GateLimit]
    required: list[Requirement]
    budget_s: float
    of_seeds: list[dict[str, RunSpec]]
    drills: list[PlannedDrill]
    lockstep: LockstepTrial | None
    first_plans: list[Plan]  # of the first repetition
    out: Path


def run_gate(
    path: Path,
    typed: Mapping[str, Any],
    junit_file: Path | None,
    *,
    markdown: Path | None = None,
    config: Path | None = None,
    dry_run: bool = False,
) -> ExitCode:
    """Carry out the runs of a gate file. Return the exit code of the worst run.

    Raises:
        UsageError: the file cannot be read, something in it is wrong, or nothing names a cluster.
    """
    gate, shared = read_gate(path), read_file(config, Path.cwd())
    output = output_of(typed)
    with without_engine(say) if dry_run else nullcontext():
        try:
            planned = _plan(gate, typed, shared)
        except UsageError as error:
            raise UsageError(f"{path}: {error}") from None
        plans = planned.first_plans
        slots = slots_for([spec for specs in planned.of_seeds for spec in specs.values()], typed.get("jobs"))
        _announce(path, planned.of_seeds, planned.drills, planned.lockstep)
        if "jobs" in typed and planned.drills:
            say("drills run one at a time, because they measure time")
        announce_notes([plan.cluster for plan in plans], [plan.spec for plan in plans])
        announce_skipped_faults(plans)
        if dry_run:
            return _show_plans(_rounds(planned.of_seeds, planned.drills), output.format)
    tested = tested_words([plan.spec for plan in plans])
    stored = StoredGate(planned.out, path, tested, gate.limits)
    outcomes = _carry_out(planned, slots, details=output.details)
    limits = [judge_limit(limit, _by_release(planned.of_seeds, outcomes)) for limit in planned.limits]
    code = publish(outcomes, output, junit_file, tested, limits, markdown_file=markdown, index=planned.out)
    return stored.conclude(outcomes, code)


def out_of(path: Path) -> str | None:
    """Return the folder for the runs, if a gate file names it. Raises UsageError."""
    return read_options({"out": read_gate(path).options.get("out")}, RUN, f"{path}: ").get("out")


def _plan(gate: GateFile, typed: Mapping[str, Any], shared: Mapping[str, Any]) -> _PlannedGate:
    """Make all runs of a gate. ``shared`` has the options of ``quorumquake.toml``. Raises UsageError."""
    typed = {**shared_options(shared, _common_options(gate, typed)), **typed}
    if len(gate.versions) > 1:
        typed |= for_both_sides(_common_options(gate, typed))
    common = _common_options(gate, typed)
    if "cluster" not in common and not common.get("target", "").startswith("http"):
        raise UsageError(
            'nothing names a cluster: add cluster = "docker" below the line [options], or to quorumquake.toml; '
            'cluster = "sim" tests no real TiKV'
        )
    limits = [GateLimit.read(text) for text in gate.limits]
    required = [Requirement.read(text) for text in gate.require]
    budget_s = math.inf if gate.budget is None else DURATION.read(gate.budget, "budget")
    seeds = SEEDS.read(USUAL_SEEDS if gate.seeds is None else gate.seeds, "seeds")
    of_seeds = [dict(_runs(gate, seed, typed)) for seed in seeds if gate.workloads]
    drills = _drills(gate, seeds[0], typed)
    lockstep = _lockstep(gate, seeds[0], typed)
    plans = [plan_run(spec) for spec in _rounds(of_seeds, drills)[0].values()]
    out = Path(common.get("out", RUN["out"].default))
    return _PlannedGate(gate, limits, required, budget_s, of_seeds, drills, lockstep, plans, out)


def _show_plans(rounds: Sequence[dict[str, RunSpec]], output_format: str) -> ExitCode:
    """Print the fault schedule of each run."""
    plans = {name: plan_run(spec) for specs in rounds for name, spec in specs.items()}
    for name, plan in plans.items():
        announce_left_out(plan, name)
    schedules = {name: plan.schedule for name, plan in plans.items()}
    if output_format == "json":
        show(as_json([{"name": name, "schedule": schedule} for name, schedule in schedules.items()]))
    else:
        show("\n".join(f"# {name}\n{schedule.describe() or 'no faults'}" for name, schedule in schedules.items()))
    return ExitCode.VALID


def _carry_out(planned: _PlannedGate, slots: Sequence[Slot], *, details: bool) -> dict[str, RunOutcome]:
    """Carry out as many repetitions as the budget allows. Return the outcomes of the runs, and the gate's own."""
    drills, lockstep = planned.drills, planned.lockstep
    for drill in drills:
        drill.open_folder()
    rounds = _rounds(planned.of_seeds, drills)
    outcomes: dict[str, RunOutcome] = {}
    begun = machine_clock.monotonic()
    longest_s = 0.0
    interrupted = False
    simulated = all(spec.simulated for spec in rounds[0].values())
    with (
        LiveRuns(sum(map(len, rounds)) + bool(lockstep), details=details) as live,
        processes(simulated=simulated, jobs=len(slots) or 1) as executor,
    ):
        in_lockstep = run_lockstep(lockstep, executor, live) if lockstep else {}
        runner = GateRunner(executor, slots)
        for number, specs in enumerate(_waves(rounds, 1 if drills else len(slots))):
            if number and machine_clock.monotonic() - begun + longest_s > planned.budget_s:
                break
            before = machine_clock.monotonic()
            outcomes |= run_round(specs, runner, planned.limits, live)
            _point_latest([outcomes[name] for name, spec in specs.items() if not spec.drill], planned.out)
            if interrupted := any(outcome.code == ExitCode.INTERRUPTED for outcome in outcomes.values()):
                break
            longest_s = max(longest_s, machine_clock.monotonic() - before)
    done = sum(specs.keys() <= outcomes.keys() for specs in rounds)
    if interrupted:
        say(f"interrupted in repetition {done} of {len(rounds)}")
    else:
        outcomes |= unmet(planned.required, _by_release(rounds, outcomes))
        outcomes |= unmeasured(planned.limits, _by_release(planned.of_seeds, outcomes))
        outcomes |= dropped_by_budget(planned.file, rounds, done)
    return outcomes | in_lockstep | conclude_drills(drills, outcomes)


def _point_latest(outcomes: Sequence[RunOutcome], out: Path) -> None:
    """Point ``latest`` to the last of these runs. A run of a version does that only within the version's folder."""
    if folders := [outcome.folder for outcome in outcomes if outcome.folder]:
        make_latest_above(Path(folders[-1]), out)


def _rounds(of_seeds: Sequence[dict[str, RunSpec]], drills: Sequence[PlannedDrill]) -> list[dict[str, RunSpec]]:
    """Return the runs of each repetition: the runs of one seed, and one repeat of each drill."""
    of_drills = (drill.runs_by_repeat() for drill in drills)
    together = itertools.zip_longest(of_seeds, *of_drills, fillvalue={})
    return [{name: spec for specs in repetition for name, spec in specs.items()} for repetition in together]


def _waves(rounds: Sequence[dict[str, RunSpec]], jobs: int) -> Iterator[dict[str, RunSpec]]:
    """Yield the runs of as many repetitions as the jobs can carry out at once, but at least of one."""
    size = max(1, jobs // len(rounds[0]))
    for first in range(0, len(rounds), size):
        yield {name: spec for specs in rounds[first : first + size] for name, spec in specs.items()}


def _announce(
    path: Path, of_seeds: Sequence[dict[str, RunSpec]], drills: Sequence[PlannedDrill], lockstep: LockstepTrial | None
) -> None:
    if of_seeds:
        say(_announcement(path, list(of_seeds[0].values()), len(of_seeds)))
    for drill in drills:
        what = "a side B of that drill" if drill.against else "a drill"
        say(f"{path} has {what} with {count(drill.repeats, 'repeat')}: {tested_words([drill.first])}")
        for note in drill.notes:
            say(note)
    if lockstep:
        say(lockstep.announcement)


def _announcement(path: Path, specs: Sequence[RunSpec], seeds: int) -> str:
    """Say what a gate will run. ``specs`` has the runs of one seed."""
    limit = length(max(spec.time_limit_ns for spec in specs))
    runs = f"{count(len(specs) * seeds, 'run')} with a time limit of {limit}"
    return f"{path} has {runs}: {tested_words(specs)}{used_client(specs[0])}"


def _by_release(rounds: list[dict[str, RunSpec]], outcomes: Mapping[str, RunOutcome]) -> dict[str, list[RunOutcome]]:
    """Group the run outcomes by the release that was tested, or by ``OLD-to-NEW`` for an upgrade."""
    groups: dict[str, list[RunOutcome]] = {}
    for name, spec in (run for specs in rounds for run in specs.items()):
        if name in outcomes:
            groups.setdefault("-to-".join(spec.releases), []).append(outcomes[name])
    return groups


def _common_options(gate: GateFile, typed: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options of all runs, from the file and the command line."""
    common = read_options(gate.options, RUN | SERVERS)
    if gate.known:
        common |= read_options({"known": gate.known}, KNOWN)
    return with_typed(common, {name: value for name, value in typed.items() if name in RUN | SERVERS})


def _lockstep(gate: GateFile, seed: int, typed: Mapping[str, Any]) -> LockstepTrial | None:
    if gate.lockstep is None:
        return None
    return plan_lockstep(gate.lockstep, gate.versions, _common_options(gate, typed), seed)


def _drills(gate: GateFile, seed: int, typed: Mapping[str, Any]) -> list[PlannedDrill]:
    return [] if gate.drill is None else plan_drills(gate.drill, _clusters(gate), _common_options(gate, typed), seed)


def _clusters(gate: GateFile) -> list[dict[str, str]]:
    """Return the options that choose each version of the gate, and its upgrade."""
    clusters = [{"version": version} for version in gate.versions] or [{}]
    if gate.upgrade:
        clusters.append({"version": gate.versions[0], "upgrade-to": gate.versions[-1]})
    return clusters


def _runs(gate: GateFile, seed: int, typed: Mapping[str, Any]) -> Iterator[tuple[str, RunSpec]]:
    """Yield the name and spec of a run with this seed for each workload, set of faults and release of the gate."""
    common = _common_options(gate, typed)
    options = {workload: with_todays_names(workload, common) for workload in gate.workloads}
    for added in added_workloads(common):
        options.setdefault(added, {name: value for name, value in common.items() if name not in _OF_WORKLOADS})
    for workload, nemesis, cluster in itertools.product(options, gate.nemesis, _clusters(gate)):
        own = read_options({"nemesis": nemesis, "seed": seed, **cluster}, RUN | SERVERS)
        releases = "-to-".join(cluster.values())
        if releases:
            own["out"] = str(Path(common.get("out", RUN["out"].default)) / releases)
        name = ", ".join(filter(None, (workload, nemesis, releases, f"seed {seed}")))
        # Limits were chosen for the faults of ``all``, and the faults that --deep adds slow operations down.
        is_open = gate.nemesis is UNNAMED_FAULTS and not gate.limits
        yield (
            name,
            spec_of(workload, {**options[workload], **own}, {}, may_mix_commits=True, nemesis_is_default=is_open),
        )
