"""``quorumquake past-bugs``: runs the scenarios that reproduce bugs which TiKV once had."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.cluster.tikv.settings.auto_sync import MODE
from quorumquake.cluster.tikv.setup.layout import replicas_of
from quorumquake.harness.campaigns.announcements import cluster_words
from quorumquake.harness.campaigns.parts import Part
from quorumquake.harness.campaigns.suite import Suite, run_suite
from quorumquake.harness.campaigns.trial import RunTrial, Trial
from quorumquake.harness.core.errors import ExitCode, require_names
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.fuzz.tally import TRACES
from quorumquake.harness.fuzz.trial import ProgramTrial
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.faults import InjectedFault, faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.past_bugs.conditions import CONDITIONS
from quorumquake.harness.records.fuzz.steps import Trace
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.scenario import read_scenario
from quorumquake.harness.run.servers import with_topology_read
from quorumquake.reports.campaigns.trial import RunOutcome

SCENARIOS: Final = Path(__file__).parents[2] / "examples" / "tikv-bugs"  # a link in a checkout, a copy in a wheel
LATE_NS: Final = SECOND  # a fault that begins later than this may miss the faults that it should overlap


class PastBugs(Part):
    """The scenarios with these names, or all. If this machine lacks the faults of one, the others still run.

    Raises:
        UsageError: a name or an option is wrong.
    """

    def __init__(self, names: Sequence[str], options: Mapping[str, Any]) -> None:
        files = {file.stem: file for file in sorted([*SCENARIOS.glob("*.toml"), *SCENARIOS.glob("*.json")])}
        require_names("past bug", names, files)
        self.trials = {name: _trial_of(files[name], options) for name in names or files}

    def judge(self, name: str, outcome: RunOutcome) -> RunOutcome:
        """Make a valid outcome unknown if its sequence did not take place."""
        return unknown_without_sequence(name, outcome, self.trials[name])


def past_bugs(
    names: Sequence[str],
    typed: Mapping[str, Any],
    junit: Path | None,
    *,
    markdown: Path | None = None,
    dry_run: bool = False,
) -> ExitCode:
    """Run the named scenarios, or all. Print their outcomes, and return the worst exit code. Raises UsageError."""

    def plan() -> Suite:
        part = PastBugs(names, {name: value for name, value in typed.items() if name not in ("format", "jobs")})
        specs = [trial.spec for trial in part.trials.values() if isinstance(trial, RunTrial)]
        return Suite(tested=f"past bugs on {cluster_words(specs) if specs else 'a cluster in Docker'}", parts=[part])

    # Each scenario is another bug, so the screen shows the verdict of each.
    return run_suite(plan, {**typed, "details": True}, junit, markdown, dry_run=dry_run)


def _trial_of(file: Path, options: Mapping[str, Any]) -> Trial:
    if file.suffix == ".json":
        return ProgramTrial(file, options)
    options = {**options, "no-keep-data": True}
    spec = read_scenario(file, {name: value for name, value in options.items() if name != "topology"}).spec
    if "topology" in options and (own := spec.docker):  # the faults of a scenario are written for its own servers
        if (topology := with_topology_read(options)["topology"]) and topology.auto_sync is not None:
            options["set"] = (f"pd.{MODE}=majority",)  # the two sites would need other servers
        spec = read_scenario(file, {**options, "pd": own.pd, "kv": own.kv, "replicas": replicas_of(own)}).spec
    return RunTrial(spec)


def unknown_without_sequence(name: str, outcome: RunOutcome, trial: Trial) -> RunOutcome:
    """Return the outcome, but as unknown if it is valid although the faults or steps did not happen as planned."""
    if outcome.code != ExitCode.VALID:
        return outcome
    if isinstance(trial, RunTrial):
        history = History.load(Path(outcome.folder))
        writes = [op.time for op in history.ops(OK_CODE) if op.f in ("write", "cas")]
        reason = why_incomplete(plan_run(trial.spec).schedule.faults, faults_of(history), name, writes)
    else:
        traces = msgspec.json.Decoder(Trace).decode_lines((Path(outcome.folder) / TRACES).read_bytes())
        reason = "" if any(map(_took_place, traces)) else f"A step failed in each repetition; see {TRACES}."
    if not reason:
        return outcome
    headline = "Unknown: the sequence did not take place"
    return msgspec.structs.replace(outcome, code=ExitCode.UNKNOWN, headline=headline, summary=reason)


def _took_place(trace: Trace) -> bool:
    """Whether each step succeeded, or was refused because its key exists, as a sound store refuses an insert."""
    return all(outcome.status == "ok" or outcome.key_exists for outcome in trace.outcomes)


def why_incomplete(
    planned: Sequence[PlannedFault], injected: Sequence[InjectedFault], name: str = "", writes: Sequence[int] = ()
) -> str:
    """Return a sentence on the part of the scenario ``name`` that did not happen; empty if all of it happened.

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
