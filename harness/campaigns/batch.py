"""Carries out many runs, several at a time, and publishes their outcomes.

The runs go to a ``concurrent.futures.Executor``: processes on this machine, or whatever else has its interface.
"""

from __future__ import annotations

import dataclasses
import time
from collections import Counter
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from concurrent.futures import BrokenExecutor, CancelledError, Executor, Future, as_completed
from contextlib import closing
from pathlib import Path
from typing import Final, TypeVar

import msgspec

from quorumquake.checkers.run.outline import compared_reads
from quorumquake.checkers.run.reads import measure_reads
from quorumquake.checkers.run.stats import Stats
from quorumquake.cluster.api import Cluster
from quorumquake.cluster.facilities import notes_of
from quorumquake.harness.campaigns.processes import processes
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import ExitCode, describe, worst_code
from quorumquake.harness.history.columns import INFO_CODE
from quorumquake.harness.history.run_folder import write_whole
from quorumquake.harness.run.plan import plan_run, used_client
from quorumquake.harness.run.run import Finished, run
from quorumquake.harness.run.stored import features_of
from quorumquake.reports.console import as_json, say, show
from quorumquake.reports.many_runs import LiveRuns, RunOutcome, annotate_github, junit, runs_text
from quorumquake.reports.statistics import measure, overview
from quorumquake.reports.wording import (
    first_finding,
    headline,
    incident_summary,
    incident_words,
    summary,
    tested_cluster,
)

T = TypeVar("T")
R = TypeVar("R")

INTERRUPTED_OUTCOME: Final = RunOutcome(
    ExitCode.INTERRUPTED, "", "The run did not end", "The run was interrupted before its end."
)


def run_one(spec: RunSpec) -> RunOutcome:
    """Carry out a run. Whatever fails becomes a part of the outcome, and so does an interruption."""
    begun = time.monotonic()
    try:
        finished = run(plan_run(spec))
    except KeyboardInterrupt:
        return INTERRUPTED_OUTCOME
    except Exception as error:  # noqa: BLE001 (the other runs go on)
        return failed_outcome(error)
    if finished.code == ExitCode.INTERRUPTED:
        return msgspec.structs.replace(
            INTERRUPTED_OUTCOME, folder=str(finished.folder.path), took_s=time.monotonic() - begun
        )
    seen = overview(finished.history, spec.concurrency)
    reads = compared_reads(finished.history, spec.zones, finished.results) or {}
    text = finished.failure
    if not text and finished.results.anomalies():
        told = incident_summary(finished.results) if incident_words(finished.results) else ""
        text = f"{told} {first_finding(finished.results)}".lstrip()
    return RunOutcome(
        code=finished.code,
        folder=str(finished.folder.path),
        headline=headline(finished.results),
        summary=text or summary(finished.results, seen, names_faults=False),
        anomalies=finished.results.anomaly_names(),
        faults=dict(Counter(fault.kind for fault in seen.causes if fault.verified)),
        measures=measure(finished.history, seen) | measure_reads(reads),
        took_s=time.monotonic() - begun,
        known=finished.results.known,
        assumed=finished.results.assumptions(),
        reach=finished.results.reach,
        left_out=finished.results.left_out,
        info_errors=_info_errors(finished),
    )


def _info_errors(finished: Finished) -> dict[str, int]:
    if finished.folder.is_long:
        return finished.results.details_of(Stats.name)["errors"]["info"]
    return dict(Counter(str(op.error_word) for op in finished.history.ops(INFO_CODE) if op.is_regular and op.error))


def each_done(work: Callable[[T], R], tasks: Iterable[T], executor: Executor) -> Generator[tuple[int, Future[R]]]:
    """Do ``work`` with each of ``tasks``. Yield the position of each and its future as soon as it is done."""
    futures = {executor.submit(work, task): position for position, task in enumerate(tasks)}
    try:
        for future in as_completed(futures):
            yield futures[future], future
    finally:
        for future in futures:
            future.cancel()  # after Ctrl-C, no further run begins


def run_all(
    specs: Mapping[str, RunSpec], executor: Executor, on_end: Callable[[str, RunOutcome], None]
) -> dict[str, RunOutcome]:
    """Carry out runs, and return their outcomes in the order of ``specs``.

    After an interruption, the runs that did not end have the exit code INTERRUPTED.

    Args:
        specs: the runs by name.
        executor: decides how many of them run at a time, and where.
        on_end: called with the name and the outcome of each run when it ends.
    """
    names = list(specs)
    outcomes: dict[str, RunOutcome] = {}
    with closing(each_done(run_one, specs.values(), executor)) as done:
        for position, future in done:
            name = names[position]
            outcomes[name] = outcome_of(future)
            on_end(name, outcomes[name])
    return {name: outcomes[name] for name in specs}


def outcome_of(future: Future[RunOutcome]) -> RunOutcome:
    """Return the outcome of a run from its future. A killed worker, an interruption or an error becomes an outcome."""
    try:
        return future.result()
    except BrokenExecutor:
        text = "the process of the run was killed, perhaps because the memory was full"
        return RunOutcome(ExitCode.ENVIRONMENT, "", "The run did not end", text)
    except (KeyboardInterrupt, CancelledError):
        return INTERRUPTED_OUTCOME
    except Exception as error:  # noqa: BLE001 (no process can start, for example)
        return failed_outcome(error)


def failed_outcome(error: Exception) -> RunOutcome:
    """Return the outcome of a run that an error kept from beginning."""
    text, code = describe(error)
    return RunOutcome(code, "", "The run did not begin", text)


def announce_notes(clusters: Iterable[Cluster], specs: Iterable[RunSpec] = ()) -> None:
    """Print what the user must know about these clusters and the features of these runs. Each note appears once."""
    for note in notes_of(clusters):
        say(note)
    features = (feature for spec in specs for feature in features_of(spec).each)
    for note in dict.fromkeys(note for feature in features for note in feature.notes()):
        say(note)


def run_many(
    spec: RunSpec, seeded: Sequence[RunSpec], times: int, form: str | None, junit_file: Path | None
) -> ExitCode:
    """Carry out a run several times, print the outcomes, and return the worst exit code.

    Args:
        spec: the run.
        seeded: the same run with each seed of ``--seeds``.
        times: the number of runs if ``seeded`` is empty.
        form: ``json`` prints JSON; anything else prints text.
        junit_file: where to write the outcomes as JUnit XML, if anywhere.

    Raises:
        UsageError: the options do not fit together.
    """
    plan = plan_run(spec)  # a mistake in the options is reported once, not by every run
    for note in plan.notes:
        say(note)
    announce_notes([plan.cluster], [spec])
    if seeded:
        specs = {f"{spec.workload}, seed {each.seed}": each for each in seeded}
    else:
        specs = {f"{spec.workload}, run {number + 1}": _repetition(spec, number) for number in range(times)}
    if client := used_client(spec):
        say(f"testing {spec.workload}{tested_cluster(spec.cluster)}{client}")
    with LiveRuns(len(specs)) as live, processes(simulated=spec.simulated) as executor:
        outcomes = run_all(specs, executor, live.end)
    return publish(outcomes, form, junit_file)


def _repetition(spec: RunSpec, number: int) -> RunSpec:
    """Return the spec of a repetition. A simulated run gets another network timing, or it would repeat exactly."""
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
