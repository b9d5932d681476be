"""A gate for a release: a file says which runs must be valid, and how long they may take together."""

from __future__ import annotations

import dataclasses
import itertools
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Executor
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.harness.campaigns.batch import (
    OnEnd,
    announce_notes,
    publish,
    run_all,
    run_each,
    run_trials,
    slots_for,
    tested_words,
    workers_of,
)
from quorumquake.harness.campaigns.drill.in_gate import conclude_drills, plan_drills
from quorumquake.harness.campaigns.drill.plan import PlannedDrill
from quorumquake.harness.campaigns.gate_limits import GateLimit, Requirement, limited, unmet
from quorumquake.harness.campaigns.gate_lockstep import LockstepTrial, plan_lockstep
from quorumquake.harness.campaigns.processes import processes
from quorumquake.harness.campaigns.trial import INTERRUPTED_OUTCOME, RunTrial
from quorumquake.harness.config.command_options import OF_RULES, output_of
from quorumquake.harness.config.given_options import read_options, with_typed
from quorumquake.harness.config.option_types import DURATION, SEEDS
from quorumquake.harness.config.options import ACCESS, ADVISORY, CLIENT, KNOWN, RUN, SERVERS, RunSpec
from quorumquake.harness.config.toml_file import read_toml
from quorumquake.harness.core.errors import ExitCode, UsageError, unknown_name
from quorumquake.harness.core.text import count, length
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.outcomes.trial import RunOutcome
from quorumquake.harness.run.plan import added_workloads, plan_run, spec_of, used_client
from quorumquake.harness.system.slot import Slot
from quorumquake.reports.console import say
from quorumquake.reports.live_runs import LiveRuns

ATTEMPTS: Final = 3  # for a run that fails because of the environment
_UNNAMED: Final = ("all",)  # the faults of a file that names none: this very object
_OF_WORKLOADS: Final = ("workload-opt", "model", "fail-fast")  # options that suit only the workloads of the file


class GateFile(msgspec.Struct, forbid_unknown_fields=True):
    """The content of a gate's TOML file: the runs that a release must pass.

    Attributes:
        workloads: the names of the workloads; a gate with a drill needs none.
        nemesis: combinations of faults, each as for ``--nemesis``.
        versions: versions of TiKV, for ``cluster = "docker"``. The runs of each go to a folder of that name.
        upgrade: whether further runs upgrade a cluster from the first version to the last while clients work.
        seeds: each is a repetition of all combinations.
        known: a file with anomalies that do not fail the gate, as for ``--known``.
        budget: how long all runs may take. Repetitions are left out to keep it, but never the first one.
        limits: what every run must keep, such as ``p99 < 200ms``.
        require: what the runs of each release must have reached together, such as ``flushes >= 10``.
        options: options of ``quorumquake run`` for all runs.
        lockstep: options of ``quorumquake fuzz``, which tests the last version against the first if they are given.
        drill: options of ``quorumquake drill``, and its ``limits``; if they are given, each version gets a drill.
    """

    workloads: list[str] = []
    nemesis: tuple[str, ...] = _UNNAMED
    versions: list[str] = []
    upgrade: bool = False
    seeds: str = "1-3"
    budget: str | int = "1h"
    limits: list[str] = []
    options: dict[str, Any] = {}
    known: str = ""
    require: list[str] = []
    lockstep: dict[str, Any] | None = None
    drill: dict[str, Any] | None = None


def run_gate(path: Path, typed: Mapping[str, Any], junit_file: Path | None) -> ExitCode:
    """Carry out the runs of a gate file. Return the exit code of the worst run.

    Raises:
        UsageError: the file cannot be read, or something in it is wrong.
    """
    gate = read_gate(path)
    try:
        limits = [GateLimit.read(text) for text in gate.limits]
        required = [Requirement.read(text) for text in gate.require]
        budget_s = DURATION.read(gate.budget, "budget")
        seeds = SEEDS.read(gate.seeds, "seeds")
        of_seeds = [dict(_runs(gate, seed, typed)) for seed in seeds if gate.workloads]
        drills = _drills(gate, seeds[0], typed)
        lockstep = _lockstep(gate, seeds[0], typed)
        plans = [plan_run(spec) for spec in _rounds(of_seeds, drills)[0].values()]
    except UsageError as error:
        raise UsageError(f"{path}: {error}") from None
    slots = slots_for([spec for specs in of_seeds for spec in specs.values()], typed.get("jobs"))
    _announce(path, of_seeds, drills, lockstep)
    if "jobs" in typed and drills:
        say("drills run one at a time, because they measure time")
    for drill in drills:
        drill.open_folder()
    rounds = _rounds(of_seeds, drills)
    announce_notes([plan.cluster for plan in plans], [plan.spec for plan in plans])
    outcomes: dict[str, RunOutcome] = {}
    begun = time.monotonic()
    longest_s = 0.0
    interrupted = False
    simulated = all(spec.simulated for spec in rounds[0].values())
    output = output_of(typed)
    trials = sum(map(len, rounds)) + bool(lockstep)
    with (
        LiveRuns(trials, details=output.details) as live,
        processes(simulated=simulated, jobs=len(slots) or 1) as executor,
    ):
        in_lockstep = _run_lockstep(lockstep, executor, live) if lockstep else {}
        runner = _GateRunner(executor, slots)
        for number, specs in enumerate(_waves(rounds, 1 if drills else len(slots))):
            if number and time.monotonic() - begun + longest_s > budget_s:
                break
            before = time.monotonic()
            outcomes |= _run_round(specs, runner, limits, live)
            if interrupted := any(each.code == ExitCode.INTERRUPTED for each in outcomes.values()):
                break
            longest_s = max(longest_s, time.monotonic() - before)
    done = sum(specs.keys() <= outcomes.keys() for specs in rounds)
    if interrupted:
        say(f"interrupted in repetition {done} of {len(rounds)}")
    elif done < len(rounds):
        say(f"the budget of {gate.budget} allowed {count(done, 'repetition')} of {len(rounds)}")
    if not interrupted:
        outcomes |= unmet(required, _by_release(rounds, outcomes))
    outcomes |= in_lockstep | conclude_drills(drills, outcomes)
    return publish(outcomes, output, junit_file, tested_words(list(rounds[0].values())))


def _rounds(of_seeds: Sequence[dict[str, RunSpec]], drills: Sequence[PlannedDrill]) -> list[dict[str, RunSpec]]:
    """Return the runs of each repetition: those of one seed, and one repeat of each drill."""
    of_drills = ([{name: spec} for name, spec in drill.specs.items()] for drill in drills)
    together = itertools.zip_longest(of_seeds, *of_drills, fillvalue={})
    return [{name: spec for specs in each for name, spec in specs.items()} for each in together]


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
        say(f"{path} has a drill with {count(len(drill.specs), 'repeat')}: {tested_words([drill.first])}")
    if lockstep:
        say(lockstep.announcement)


def _announcement(path: Path, specs: Sequence[RunSpec], seeds: int) -> str:
    """Say what a gate will run. ``specs`` has the runs of one seed."""
    limit = length(max(spec.time_limit_ns for spec in specs))
    runs = f"{count(len(specs) * seeds, 'run')} with a time limit of {limit}"
    return f"{path} has {runs}: {tested_words(specs)}{used_client(specs[0])}"


def _by_release(rounds: list[dict[str, RunSpec]], outcomes: Mapping[str, RunOutcome]) -> dict[str, list[RunOutcome]]:
    """Group the run outcomes by the release that was tested, or by ``OLD-to-NEW`` for an upgrade."""
    specs = {name: spec for each in rounds for name, spec in each.items()}
    groups: dict[str, list[RunOutcome]] = {}
    for name, outcome in outcomes.items():
        groups.setdefault("-to-".join(specs[name].releases), []).append(outcome)
    return groups


def read_gate(path: Path) -> GateFile:
    """Read a gate file.

    Raises:
        UsageError: it cannot be read, or a key or a value is wrong.
    """
    content = read_toml(path)
    for name in content:
        if name not in GateFile.__struct_fields__:
            if name.replace("_", "-") in RUN | SERVERS:
                other = ', or write versions = ["..."] here' if name == "version" else ""
                raise UsageError(f"{path}: {name} is an option of the runs; write it below the line [options]{other}")
            raise UsageError(f"{path}: {unknown_name('key', name, GateFile.__struct_fields__)}")
    try:
        gate = msgspec.convert(content, GateFile)
    except msgspec.ValidationError as error:
        raise UsageError(f"{path}: {error}") from None
    if not gate.workloads and gate.drill is not None:
        if idle := [name for name in ("limits", "nemesis") if name in content]:
            key = "limits" if idle[0] == "limits" else "only"
            raise UsageError(f"{path}: {idle[0]} is for workloads, and there is none; write {key} below [drill]")
    elif not gate.workloads or not gate.nemesis:
        raise UsageError(f"{path}: workloads and nemesis need at least one entry")
    if gate.upgrade and len(gate.versions) < 2:
        raise UsageError(f"{path}: an upgrade needs versions with the old release and the new one")
    return gate


def _common_options(gate: GateFile, typed: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options of all runs, from the file and the command line."""
    common = read_options(gate.options, RUN | SERVERS)
    if gate.known:
        common |= read_options({"known": gate.known}, KNOWN)
    of_runs = ("out", "known", "only-new", "hosts", "trace-url", "deep", "no-keep-data", *OF_RULES, *ACCESS, *CLIENT)
    of_runs += ("topology", *ADVISORY)
    return with_typed(common, {name: typed[name] for name in of_runs if name in typed})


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
    options = dict.fromkeys(gate.workloads, common)
    for added in added_workloads(common):
        options.setdefault(added, {name: value for name, value in common.items() if name not in _OF_WORKLOADS})
    for workload, nemesis, cluster in itertools.product(options, gate.nemesis, _clusters(gate)):
        own = read_options({"nemesis": nemesis, "seed": seed, **cluster}, RUN | SERVERS)
        releases = "-to-".join(cluster.values())
        if releases:
            own["out"] = str(Path(common.get("out", RUN["out"].default)) / releases)
        name = ", ".join(filter(None, (workload, nemesis, releases, f"seed {seed}")))
        # Limits were chosen for the faults of ``all``, and the faults that --deep adds slow operations down.
        is_open = gate.nemesis is _UNNAMED and not gate.limits
        yield name, spec_of(workload, {**options[workload], **own}, {}, nemesis_is_default=is_open)


class _GateRunner:
    """Carries out the runs of a gate. Once a run has kept the data of its servers, the later ones keep none."""

    def __init__(self, executor: Executor, slots: Sequence[Slot] = ()) -> None:
        self._executor = executor
        self._slots = slots
        self._has_data = False

    def run(self, specs: Mapping[str, RunSpec], on_end: OnEnd = lambda *_: None) -> None:
        if not any(spec.cluster_choice.new_servers for spec in specs.values()):
            run_all(specs, self._executor, on_end)
            return
        # A drill measures time, so it gets the whole machine. Without slots, all runs keep their order.
        alone = {name: spec for name, spec in specs.items() if spec.drill or not self._slots}
        self._run_in_docker({name: spec for name, spec in specs.items() if name not in alone}, self._slots, on_end)
        self._run_in_docker(alone, (), on_end)

    def _run_in_docker(self, specs: Mapping[str, RunSpec], slots: Sequence[Slot], on_end: OnEnd) -> None:
        left = dict(enumerate(specs))

        def record(place: int, outcome: RunOutcome) -> None:
            self._has_data |= bool(outcome.folder) and RunFolder(Path(outcome.folder)).data.is_dir()
            on_end(left.pop(place), outcome)

        chosen = (
            dataclasses.replace(each, no_keep_data=each.no_keep_data or self._has_data) for each in specs.values()
        )
        run_each(map(RunTrial, chosen), workers_of(self._executor, slots, 1), record)
        for place in list(left):
            record(place, INTERRUPTED_OUTCOME)


def _run_round(
    specs: Mapping[str, RunSpec], runner: _GateRunner, limits: list[GateLimit], live: LiveRuns
) -> dict[str, RunOutcome]:
    """Execute the runs, and return their outcomes by name, after checking them against the performance limits.

    A run whose environment fails gets up to ``ATTEMPTS`` attempts. A drill has limits of its own.
    """
    outcomes: dict[str, RunOutcome] = {}
    attempts = Counter[str]()

    def record(name: str, outcome: RunOutcome) -> None:
        attempts[name] += 1
        if outcome.code != ExitCode.ENVIRONMENT or attempts[name] == ATTEMPTS:
            outcomes[name] = outcome if specs[name].drill else limited(outcome, limits)
            live.end(name, outcomes[name])

    while left := {name: spec for name, spec in specs.items() if name not in outcomes}:
        runner.run(left, record)
    return {name: outcomes[name] for name in specs}


def _run_lockstep(trial: LockstepTrial, executor: Executor, live: LiveRuns) -> dict[str, RunOutcome]:
    """Carry out the search in lockstep, with as many attempts as a run. Return its outcome by its name."""
    outcomes: dict[str, RunOutcome] = {}
    for _ in range(ATTEMPTS):
        outcomes = run_trials({trial.name: trial}, executor, lambda *_: None)
        if outcomes[trial.name].code != ExitCode.ENVIRONMENT:
            break
    live.end(trial.name, outcomes[trial.name])
    return outcomes
