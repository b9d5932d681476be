"""``quorumquake past-bugs``: runs the scenarios that reproduce bugs which TiKV once had."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.harness.campaigns.batch import publish, run_all
from quorumquake.harness.campaigns.past_bug_conditions import CONDITIONS
from quorumquake.harness.campaigns.past_programs import run_programs
from quorumquake.harness.campaigns.processes import processes
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import ExitCode, require_names
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.faults import InjectedFault, faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.scenario import read_scenario
from quorumquake.reports.many_runs import LiveRuns, RunOutcome

SCENARIOS: Final = Path(__file__).parents[2] / "examples" / "tikv-bugs"  # a link in a checkout, a copy in a wheel
LATE_NS: Final = SECOND  # a fault that begins later than this may miss the faults that it should overlap


def past_bugs(names: Sequence[str], typed: Mapping[str, Any], junit_file: Path | None) -> ExitCode:
    """Run the named scenarios, or all, one after the other. Print their outcomes, and return the worst exit code.

    A scenario whose faults this machine lacks has the exit code ENVIRONMENT, and the others still run.

    Raises:
        UsageError: a name or an option is wrong.
    """
    files = {file.stem: file for file in sorted([*SCENARIOS.glob("*.toml"), *SCENARIOS.glob("*.json")])}
    require_names("past bug", names, files)
    options = {name: value for name, value in typed.items() if name != "format"}
    programs = {name: files[name] for name in names or files if files[name].suffix == ".json"}
    of_runs = {**options, "no-keep-data": True}
    specs = {name: read_scenario(files[name], of_runs).spec for name in names or files if name not in programs}
    outcomes: dict[str, RunOutcome] = {}
    with LiveRuns(len(specs)) as live, processes(simulated=False) as executor:

        def on_end(name: str, outcome: RunOutcome) -> None:
            outcomes[name] = _unknown_without_sequence(name, outcome, specs[name])
            live.end(name, outcomes[name])

        run_all(specs, executor, on_end)
    outcomes = run_programs(programs, options, outcomes)
    return publish({name: outcomes[name] for name in names or files}, typed.get("format"), junit_file)


def _unknown_without_sequence(name: str, outcome: RunOutcome, spec: RunSpec) -> RunOutcome:
    """Return the outcome, but as unknown if it is valid although the faults did not happen as planned."""
    if outcome.code != ExitCode.VALID:
        return outcome
    history = History.load(Path(outcome.folder))
    writes = [op.time for op in history.ops(OK_CODE) if op.f in ("write", "cas")]
    if reason := why_incomplete(plan_run(spec).schedule.faults, faults_of(history), name, writes):
        headline = "Unknown: the sequence did not take place"
        return msgspec.structs.replace(outcome, code=ExitCode.UNKNOWN, headline=headline, summary=reason)
    return outcome


def why_incomplete(
    planned: Sequence[PlannedFault], injected: Sequence[InjectedFault], name: str = "", writes: Sequence[int] = ()
) -> str:
    """Return a sentence on what a run lacks of the scenario ``name``; empty if it lacks nothing.

    Each planned fault must be verified at its time, and the scenario's entry in ``CONDITIONS`` must hold.
    ``writes`` has the times of the successful writes of registers, in ns.
    """
    steps: list[InjectedFault] = []
    unused = [fault for fault in injected if fault.verified]
    for step in planned:
        equal = (fault for fault in unused if fault.kind == step.kind and fault.plan == step.plan)
        found = next((fault for fault in equal if abs(fault.start_ns - step.start) <= LATE_NS), None)
        if found is None:
            return f"The fault {step.kind} at {step.start / SECOND:g} s came late, or was not verified."
        unused.remove(found)
        steps.append(found)
    return CONDITIONS[name](steps, writes) if name in CONDITIONS else ""
