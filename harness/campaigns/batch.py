"""Carries out a list of trials, several at a time, and publishes their outcomes."""

import dataclasses
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import Executor
from pathlib import Path

import msgspec

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.facilities import notes_of
from quorumquake.harness.campaigns.loop import Listed, carry_out
from quorumquake.harness.campaigns.missing_faults import announce_skipped_faults
from quorumquake.harness.campaigns.processes import processes
from quorumquake.harness.campaigns.trial import INTERRUPTED_OUTCOME, RunTrial, Trial, failed_outcome
from quorumquake.harness.campaigns.workers import MANY, ProcessKilled, SlotWorker, Worker
from quorumquake.harness.config.command_options import DetailedOutput
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.config.output_kinds import MARKDOWN_MARK
from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.history.run_folder import write_whole
from quorumquake.harness.run.announcement import announce_broken_limits
from quorumquake.harness.run.plan import plan_run, used_client
from quorumquake.harness.run.stored import features_of
from quorumquake.harness.system.slot import Slot
from quorumquake.reports.campaigns.ci_output import annotate_github, junit
from quorumquake.reports.campaigns.live_runs import LiveRuns
from quorumquake.reports.campaigns.many_runs import runs_text
from quorumquake.reports.campaigns.markdown import markdown_summary
from quorumquake.reports.campaigns.screen import runs_screen
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.document.publish import try_writing
from quorumquake.reports.document.screen import screen_text
from quorumquake.reports.drill.comparison import comparison_document
from quorumquake.reports.drill.result import LimitOutcome
from quorumquake.reports.drill.views import drill_document
from quorumquake.reports.terminal.console import as_json, say, say_notes, show
from quorumquake.reports.words.run_facts import planted_bug, planted_words
from quorumquake.reports.words.verdicts import tested_cluster
lazy from quorumquake.harness.campaigns.jobs import slots_for_runs

OnEnd = Callable[[str, RunOutcome], None]


class _Independent(Listed[RunOutcome]):
    """A list of trials. If the process of a trial fails, that trial gets a failed outcome, and the others go on."""

    def record_loss(self, place: int, error: Exception) -> None:
        is_killed = isinstance(error, ProcessKilled)
        self.on_end(place, failed_outcome(error, "The run did not end") if is_killed else failed_outcome(error))


def run_each(trials: Iterable[Trial], workers: Sequence[Worker], on_end: Callable[[int, RunOutcome], None]) -> None:
    """Take a trial whenever a worker has room, and call ``on_end`` with its position and its outcome."""
    carry_out(_Independent(trials, on_end), workers)


def workers_of(executor: Executor, slots: Sequence[Slot], capacity: int) -> list[Worker]:
    """Return a worker for each slot; without slots, a single worker that runs ``capacity`` trials at a time."""
    machine = Worker(executor, capacity)
    return [SlotWorker(machine, slot) for slot in slots] or [machine]


def run_trials(
    trials: Mapping[str, Trial], executor: Executor, on_end: OnEnd, slots: Sequence[Slot] = ()
) -> dict[str, RunOutcome]:
    """Carry out trials, and return their outcomes in the same order.

    After an interruption, the trials that did not end have the exit code INTERRUPTED.

    Args:
        trials: the trials by name.
        executor: decides how many trials run at a time.
        on_end: called with the name and the outcome of each trial when it ends.
        slots: the slots of ``--jobs``, if any. Each slot runs one trial at a time.
    """
    names = list(trials)
    outcomes: dict[str, RunOutcome] = {}

    def record(place: int, outcome: RunOutcome) -> None:
        outcomes[names[place]] = outcome
        on_end(names[place], outcome)

    run_each(trials.values(), workers_of(executor, slots, MANY), record)
    for place, name in enumerate(names):
        if name not in outcomes:
            record(place, INTERRUPTED_OUTCOME)
    return {name: outcomes[name] for name in names}


def run_all(
    specs: Mapping[str, RunSpec], executor: Executor, on_end: OnEnd, slots: Sequence[Slot] = ()
) -> dict[str, RunOutcome]:
    """Carry out a run for each spec, like ``run_trials``."""
    return run_trials({name: RunTrial(spec) for name, spec in specs.items()}, executor, on_end, slots)


def slots_for(specs: Sequence[RunSpec], jobs: int | None) -> tuple[Slot, ...]:
    """Return the slots for the value of ``--jobs``; none without that option. Raises like ``slots_for_runs``."""
    if jobs is None or not specs:
        return ()
    return slots_for_runs(specs, jobs)


def announce_notes(clusters: Iterable[Cluster], specs: Iterable[RunSpec] = ()) -> None:
    """Print what the user must know about these clusters and the features of these runs. Each note appears once."""
    say_notes(notes_of(clusters))
    features = (feature for spec in specs for feature in features_of(spec).each)
    for note in dict.fromkeys(note for feature in features for note in feature.notes()):
        say(note)


def run_many(
    spec: RunSpec,
    seeded: Sequence[RunSpec],
    times: int,
    output: DetailedOutput,
    junit_file: Path | None,
    *,
    jobs: int | None = None,
) -> ExitCode:
    """Carry out a run several times, print the outcomes, and return the worst exit code.

    Args:
        spec: the run.
        seeded: the same run with each seed of ``--seeds``.
        times: the number of runs if ``seeded`` is empty.
        output: how to print the outcomes.
        junit_file: where to write the outcomes as JUnit XML, if anywhere.
        jobs: the value of ``--jobs``.

    Raises:
        UsageError: the options do not fit together.
    """
    plan = plan_run(spec)  # a mistake in the options is reported once, not by every run
    for note in plan.notes:
        say(note)
    announce_skipped_faults([plan])
    announce_notes([plan.cluster], [spec])
    if seeded:
        specs = {f"{spec.workload}, seed {seeded_spec.seed}": seeded_spec for seeded_spec in seeded}
    else:
        specs = {f"{spec.workload}, run {number + 1}": _repetition(spec, number) for number in range(times)}
    slots = slots_for(list(specs.values()), jobs)
    if client := used_client(spec):
        say(f"testing {tested_words([spec])}{client}: {count(len(specs), 'run')}")
    with (
        LiveRuns(len(specs), details=output.details) as live,
        processes(simulated=spec.simulated, jobs=len(slots) or 1) as executor,
    ):
        outcomes = run_all(specs, executor, live.end, slots)
    return publish(outcomes, output, junit_file, tested_words([spec]))


def _repetition(spec: RunSpec, number: int) -> RunSpec:
    """Return the spec of a repetition. A simulated run gets another network timing, or it would repeat exactly."""
    return dataclasses.replace(spec, timing=spec.timing + number) if spec.simulated else spec


def tested_words(specs: Sequence[RunSpec]) -> str:
    """Name the workloads of runs on one cluster, that cluster and its images: ``bank on a simulated cluster``.

    The name that the user gave the runs follows the workloads.
    """
    workloads = listed(list(dict.fromkeys(spec.workload for spec in specs)))
    name = specs[0].name and f' ("{specs[0].name}")'
    return " on ".join(filter(None, (workloads + name, cluster_words(specs))))


def cluster_words(specs: Sequence[RunSpec]) -> str:
    """Name the cluster of these runs, its images if the harness starts it, and a planted bug; empty if unknown."""
    words = tested_cluster(specs[0].cluster).removeprefix(" on ")
    if docker := specs[0].docker:
        tags = listed(list(dict.fromkeys(tag for spec in specs for tag in spec.releases)))
        words += f" ({docker.kv_image} and {docker.pd_image} at {tags})"
    return words and words + planted_words(planted_bug(spec.bug, spec.workload_options) for spec in specs)


def publish(
    outcomes: Mapping[str, RunOutcome],
    output: DetailedOutput,
    junit_file: Path | None,
    tested: str = "",
    limits: Sequence[LimitOutcome] = (),
    *,
    markdown_file: Path | None = None,
    index: Path | None = None,
) -> ExitCode:
    """Print the results of many runs, write them for CI systems, and return the exit code of the worst run.

    The files, ``tested`` and ``limits`` are as for ``write_for_ci``, and ``index`` is as for ``runs_screen``.
    """
    code = worst_code([outcome.code for outcome in outcomes.values()])
    code = write_for_ci(outcomes, junit_file, code, tested, limits, markdown_file=markdown_file)
    if output.format == "json":
        entries = [
            {"name": name, **msgspec.to_builtins(outcome), "tested": tested} for name, outcome in outcomes.items()
        ]
        show(as_json(entries))
    else:
        for name, outcome in outcomes.items():
            if outcome.drill:
                show(f"{name}:\n{screen_text(drill_document(outcome.drill))}\n")
            if outcome.comparison:
                show(f"{name}:\n{screen_text(comparison_document(outcome.comparison))}\n")
        show(
            runs_text(outcomes, code, tested, limits)
            if output.details
            else runs_screen(outcomes, code, tested, index, limits)
        )
    return code


def write_for_ci(
    outcomes: Mapping[str, RunOutcome],
    junit_file: Path | None,
    code: ExitCode,
    tested: str = "",
    limits: Sequence[LimitOutcome] = (),
    *,
    markdown_file: Path | None = None,
    headline: str = "",
) -> ExitCode:
    """Write outcomes as JUnit XML and as Markdown if files are given, and as annotations in a job of GitHub Actions.

    ``tested`` names the cluster and its release. ``limits`` are those of a gate on its ordinary runs.
    A search has its own ``headline``, because its outcomes are findings and not runs.

    Return ``code``, the exit code of the outcomes, or at least ENVIRONMENT if a file cannot be written.
    """
    announce_broken_limits(limit for outcome in outcomes.values() for limit in outcome.broken_limits)
    if junit_file is not None:
        code = try_writing(lambda: write_whole(junit_file, junit(outcomes, tested)), code)
    if markdown_file is not None:
        text = f"{MARKDOWN_MARK}\n\n{markdown_summary(outcomes, tested, limits, headline)}"
        code = try_writing(lambda: write_whole(markdown_file, text.encode()), code)
    return try_writing(lambda: annotate_github(outcomes, tested, limits, headline), code)
