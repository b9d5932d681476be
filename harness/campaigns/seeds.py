"""Runs one test many times: with many seeds, or again and again."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from pathlib import Path

import msgspec

from quorumquake.harness.campaigns.batch import run_all
from quorumquake.harness.campaigns.processes import processes
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.history.run_folder import write_whole
from quorumquake.harness.run.plan import plan_run, used_client
from quorumquake.reports.console import as_json, say, show
from quorumquake.reports.many_runs import LiveRuns, RunOutcome, annotate_github, junit, runs_text
from quorumquake.reports.wording import tested_cluster


def run_many(
    spec: RunSpec, seeds: Sequence[int] | None, times: int, form: str | None, junit_file: Path | None
) -> ExitCode:
    """Carry out a run for each seed, or else so many times. Print what they found; return the worst exit code.

    Raises:
        UsageError: the options do not fit together.
    """
    plan_run(spec)  # a mistake in the options is reported once, not by every run
    if seeds:
        specs = {f"{spec.workload}, seed {seed}": dataclasses.replace(spec, seed=seed) for seed in seeds}
    else:
        specs = {f"{spec.workload}, run {number + 1}": _repetition(spec, number) for number in range(times)}
    if client := used_client(spec):
        say(f"testing {spec.workload}{tested_cluster(spec.cluster)}{client}")
    with LiveRuns(len(specs)) as live, processes(simulated=spec.simulated) as executor:
        outcomes = run_all(specs, executor, live.end)
    return publish(outcomes, form, junit_file)


def _repetition(spec: RunSpec, number: int) -> RunSpec:
    """A simulated run would be the same each time, so its network gets another timing."""
    return dataclasses.replace(spec, timing=spec.timing + number) if spec.simulated else spec


def publish(outcomes: Mapping[str, RunOutcome], form: str | None, junit_file: Path | None) -> ExitCode:
    """Print the results of many runs, write them for CI systems, and return the exit code of the worst run."""
    code = worst_code([outcome.code for outcome in outcomes.values()])
    if junit_file is not None:
        write_whole(junit_file, junit(outcomes))
    annotate_github(outcomes)
    if form == "json":
        show(as_json([{"name": name, **msgspec.to_builtins(outcome)} for name, outcome in outcomes.items()]))
    else:
        show(runs_text(outcomes, code))
    return code
