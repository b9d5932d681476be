"""Carries out many runs, several at a time.

The runs go to a ``concurrent.futures.Executor``: processes on this machine, or whatever else has its interface.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Generator, Iterable, Mapping
from concurrent.futures import BrokenExecutor, CancelledError, Executor, Future, as_completed
from contextlib import closing
from typing import Final, TypeVar

import msgspec

from quorumquake.checkers.run.outline import compared_reads
from quorumquake.checkers.run.reads import measure_reads
from quorumquake.checkers.run.stats import Stats
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import ExitCode, describe
from quorumquake.harness.history.columns import INFO_CODE
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.run import Finished, run
from quorumquake.reports.many_runs import RunOutcome
from quorumquake.reports.statistics import measure, overview
from quorumquake.reports.wording import first_finding, headline, incident_summary, incident_words, summary

T = TypeVar("T")
R = TypeVar("R")

_INTERRUPTED: Final = RunOutcome(
    ExitCode.INTERRUPTED, "", "The run did not end", "The run was interrupted before its end."
)


def run_one(spec: RunSpec) -> RunOutcome:
    """Carry out a run. Whatever fails becomes a part of the outcome, and so does an interruption."""
    begun = time.monotonic()
    try:
        finished = run(plan_run(spec))
    except KeyboardInterrupt:
        return _INTERRUPTED
    except Exception as error:  # noqa: BLE001 (the other runs go on)
        return _failed(error)
    if finished.code == ExitCode.INTERRUPTED:
        return msgspec.structs.replace(_INTERRUPTED, folder=str(finished.folder.path), took_s=time.monotonic() - begun)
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
    """Return what ``run_one`` returned, or say why there is nothing."""
    try:
        return future.result()
    except BrokenExecutor:
        text = "the process of the run was killed, perhaps because the memory was full"
        return RunOutcome(ExitCode.ENVIRONMENT, "", "The run did not end", text)
    except (KeyboardInterrupt, CancelledError):
        return _INTERRUPTED
    except Exception as error:  # noqa: BLE001 (no process can start, for example)
        return _failed(error)


def _failed(error: Exception) -> RunOutcome:
    text, code = describe(error)
    return RunOutcome(code, "", "The run did not begin", text)
