"""A gate for a release: a file says which runs must be valid, and which limits they must keep."""

import itertools
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from quorumquake.harness.campaigns.announcements import tested_words
from quorumquake.harness.campaigns.fair_sides import for_both_sides
from quorumquake.harness.campaigns.parts import Budget, Part
from quorumquake.harness.campaigns.suite import Suite, run_suite
from quorumquake.harness.config.given_options import read_file, read_options, with_typed
from quorumquake.harness.config.option_types import DURATION, SEEDS
from quorumquake.harness.config.options import KNOWN, OWN_COMMANDS, RUN, SERVERS, RunSpec
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.drill.in_gate import Drills, plan_drills
from quorumquake.harness.drill.plan import PlannedDrill
from quorumquake.harness.gate.file import UNNAMED_FAULTS, USUAL_SEEDS, GateFile, read_gate
from quorumquake.harness.gate.limits import GateLimit, Requirement
from quorumquake.harness.gate.lockstep import plan_lockstep
from quorumquake.harness.gate.result import StoredGate
from quorumquake.harness.gate.runs import LimitedRuns
from quorumquake.harness.run.plan import added_workloads, plan_run, spec_of
from quorumquake.harness.run.shared_options import shared_options
from quorumquake.harness.stored.options import with_todays_names

ATTEMPTS: Final = 3  # for a run that fails because of the environment
_OF_WORKLOADS: Final = ("workload-opt", "model", "fail-fast")  # options that suit only the workloads of the file


def run_gate(
    path: Path,
    typed: Mapping[str, Any],
    junit: Path | None,
    *,
    markdown: Path | None = None,
    config: Path | None = None,
    dry_run: bool = False,
) -> ExitCode:
    """Carry out the runs of a gate file. Return the exit code of the worst run.

    Raises:
        UsageError: the file cannot be read, something in it is wrong, or nothing names a cluster.
    """
    gate, shared = read_gate(path), read_file(config)

    def plan() -> Suite:
        with UsageError.at(path):
            return plan_gate(path, gate, typed, shared)

    return run_suite(plan, typed, junit, markdown, dry_run=dry_run)


def out_of(path: Path) -> str | None:
    """Return the folder for the runs, if a gate file names it. Raises UsageError."""
    return read_options({"out": read_gate(path).options.get("out")}, RUN, f"{path}: ").get("out")


def plan_gate(path: Path, gate: GateFile, typed: Mapping[str, Any], shared: Mapping[str, Any]) -> Suite:
    """Return the suite of a gate file. ``shared`` has the options of ``quorumquake.toml``. Raises UsageError."""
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
    budget = Budget() if gate.budget is None else Budget(DURATION.read(gate.budget, "budget"), str(gate.budget))
    seeds = SEEDS.read(USUAL_SEEDS if gate.seeds is None else gate.seeds, "seeds")
    out = Path(common.get("out", RUN["out"].default))
    of_seeds = [dict(_runs(gate, seed, typed)) for seed in seeds if gate.workloads]
    drills = Drills(str(path), _drills(gate, seeds[0], typed))
    runs = LimitedRuns(
        title=str(path),
        out=out,
        repetitions=of_seeds,
        limits=limits,
        required=required,
        also_counted=drills.repetitions,
        needs_all_repetitions=gate.seeds is not None,
    )
    parts: list[Part] = [runs, drills] if drills.repetitions else [runs]
    if gate.lockstep is not None:
        parts.append(plan_lockstep(gate.lockstep, gate.versions, common, seeds[0]))
    plans = [plan_run(spec) for part in parts for first in part.repetitions[:1] for spec in first.values()]
    tested = tested_words([plan.spec for plan in plans])
    return StoredGate(
        file=path,
        out=out,
        limits=gate.limits,
        tested=tested,
        parts=parts,
        plans=plans,
        budget=budget,
        attempts=ATTEMPTS,
        keeps_data_once=True,
        index=out,
    )


def all_options(gate: GateFile, typed: Mapping[str, Any], shared: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options of all runs, also those of ``quorumquake.toml``. Raises UsageError."""
    return _common_options(gate, {**shared_options(shared, _common_options(gate, typed)), **typed})


def _common_options(gate: GateFile, typed: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options of all runs, from the file and the command line."""
    common = read_options(gate.options, RUN | SERVERS)
    if gate.known:
        common |= read_options({"known": gate.known}, KNOWN)
    commands = {name: common[name] for name in OWN_COMMANDS if name in common}  # no other file may name them
    return with_typed(common, commands | {name: value for name, value in typed.items() if name in RUN | SERVERS})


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
