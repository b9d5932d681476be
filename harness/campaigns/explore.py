"""Searches for faults and timings that break a promise: ``quorumquake explore``."""

from __future__ import annotations

import shlex
import threading
import time
from collections.abc import Generator, Iterator, Mapping
from concurrent.futures import BrokenExecutor, CancelledError, Executor
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Final

from quorumquake.harness.campaigns.batch import each_done, outcome_of, run_one
from quorumquake.harness.campaigns.processes import is_stopping, processes
from quorumquake.harness.campaigns.scheduler import connect
from quorumquake.harness.campaigns.search import GENERATION, RunSearch, SearchTrial, try_run
from quorumquake.harness.campaigns.shrink import shrink
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.config.command_options import EXPLORE, ExploreOptions
from quorumquake.harness.config.given_options import fields_of
from quorumquake.harness.config.options import RUN, RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, describe, worst_code
from quorumquake.harness.core.text import listed
from quorumquake.harness.history.run_folder import SCENARIO, RunFolder
from quorumquake.harness.run.plan import plan_run, spec_of
from quorumquake.nemesis.registry import ALL
from quorumquake.reports.console import as_json, say, show
from quorumquake.reports.many_runs import RunOutcome
from quorumquake.reports.search import LiveSearch, SearchFinding, SearchSummary, search_text
from quorumquake.reports.wording import first_finding

_RUNS: Final = 1000  # if neither --runs nor --time-limit nor --until-found limits the search
_SHRUNK: Final = 3  # findings at most, because shrinking one may take minutes
_TICK_S: Final = 0.1


def explore(workload: str, typed: Mapping[str, Any]) -> ExitCode:
    """Search simulated runs of a workload for anomalies, shrink and print the findings, and return the exit code.

    ``typed`` has the options from the command line, by name.

    Raises:
        UsageError: a name or a value is wrong.
        EnvironmentFailure: the scheduler does not answer.
    """
    options = ExploreOptions(**fields_of(EXPLORE, typed))
    given = {name: value for name, value in typed.items() if name not in EXPLORE}
    base = spec_of(workload, {"nemesis": (ALL,), **given}, {})
    plan_run(base)  # a mistake in the options is reported once, not by every run
    fixed = {RUN[name].field for name in given} | {f"option.{name}" for name in given.get("workload-opt", {})}
    workers = _scheduled(options.scheduler) if options.scheduler else processes(simulated=True, patience_s=0)
    # The findings have a process of their own, because their folders belong on this machine.
    with processes(simulated=True) as reporter, workers as executor:
        exploration = Exploration(RunSearch(base, frozenset(fixed)), options, reporter)
        say(f"exploring {workload}, seed {base.seed}, faults: {', '.join(base.nemesis) or 'none'}")
        with LiveSearch(exploration.summary) as live:
            failure = exploration.carry_out(executor, live)
        if failure is None:
            failure = exploration.shrink(executor)
    if failure is not None:
        say(describe(failure)[0])
    summary = exploration.summary
    summary.interrupted = isinstance(failure, KeyboardInterrupt)
    code = worst_code([finding.code for finding in summary.findings]) if summary.findings else _code(summary)
    show(as_json(summary) if options.format == "json" else search_text(summary))
    return worst_code([code, describe(failure)[1]]) if failure else code


def _code(summary: SearchSummary) -> ExitCode:
    """Return the exit code of a search without findings: valid if most of its runs are valid, otherwise unknown."""
    return ExitCode.VALID if 2 * summary.verdicts.get("valid", 0) > summary.runs else ExitCode.UNKNOWN


class Exploration:
    """Carries out the runs of ``quorumquake explore``, and collects and shrinks their findings.

    Args:
        search: draws the runs.
        options: the limits.
        reporter: carries out the runs that are reported.

    Attributes:
        summary: what it has found so far.
    """

    def __init__(self, search: RunSearch, options: ExploreOptions, reporter: Executor) -> None:
        self._search = search
        self._options = options
        self._reporter = reporter
        limited = options.time_limit_s or options.until_found
        self._runs = options.runs or (None if limited else _RUNS)
        self.summary = SearchSummary(search.base.workload, search.base.seed)
        self._found: dict[str, SearchTrial] = {}  # the run with each finding that has the fewest operations

    def carry_out(self, executor: Executor, live: LiveSearch) -> BaseException | None:
        """Search until a limit is reached, and fill ``summary``. Return the error that ended it early, or None."""
        began = time.monotonic()
        try:
            while self._goes_on(time.monotonic() - began):
                with closing(self._next_generation(executor, live)) as trials:
                    for trial in trials:
                        self._merge(trial, live)
                        if self.summary.findings and self._options.until_found:
                            return None
        except (KeyboardInterrupt, EnvironmentFailure) as error:
            return error
        return None

    def shrink(self, executor: Executor) -> BaseException | None:
        """Shrink the runs of the first few anomalies, and update their findings. Return an error that ended this."""
        findings = [each for each in self.summary.findings if each.code == ExitCode.ANOMALY][:_SHRUNK]
        if not findings:
            return None
        names = [finding.name for finding in findings]
        say(f"looking for the shortest run with {listed(names)}; Ctrl-C keeps the runs as they are")
        try:
            with closing(each_done(_shortest, [(name, self._found[name].spec) for name in names], executor)) as done:
                for position, future in done:
                    outcome = self._report(future.result())
                    if outcome.code == ExitCode.ANOMALY:
                        scenario = Path(outcome.folder) / SCENARIO
                        findings[position].command = f"quorumquake run --scenario {shlex.quote(str(scenario))}"
                        results = read_results(RunFolder(Path(outcome.folder)))  # they may have other anomalies, too
                        findings[position].summary = first_finding(results, findings[position].name)
                        findings[position].report = outcome.report
        except KeyboardInterrupt as error:
            return error
        except Exception as error:  # noqa: BLE001 (the runs that were found remain)
            return self._lost(error)
        return None

    def _lost(self, error: Exception) -> BaseException:
        """Translate an executor's error into KeyboardInterrupt after a signal, or else into an EnvironmentFailure."""
        if is_stopping():
            return KeyboardInterrupt()
        if isinstance(error, CancelledError):
            return EnvironmentFailure(f"the scheduler {self._options.scheduler} has disappeared")
        if isinstance(error, BrokenExecutor):
            return EnvironmentFailure("a worker was killed, perhaps because the memory was full")
        return EnvironmentFailure(f"a worker cannot carry out a run: {error}")

    def _goes_on(self, passed_s: float) -> bool:
        if self._runs is not None and self.summary.runs >= self._runs:
            return False
        return self._options.time_limit_s is None or passed_s < self._options.time_limit_s

    def _next_generation(self, executor: Executor, live: LiveSearch) -> Generator[SearchTrial]:
        """Execute the search's next batch of simulated runs; yield their results in order, as soon as possible."""
        left = GENERATION if self._runs is None else min(GENERATION, self._runs - self.summary.runs)
        waiting: dict[int, SearchTrial] = {}
        following = 0
        specs = self._search.generation(left)
        try:
            with closing(each_done(try_run, specs, executor)) as done:
                for position, future in done:
                    waiting[position] = future.result()
                    live.tick()
                    while following in waiting:
                        yield waiting.pop(following)
                        following += 1
        except Exception as error:  # noqa: BLE001 (``try_run`` itself raises nothing)
            raise self._lost(error) from None

    def _report(self, spec: RunSpec) -> RunOutcome:
        """Carry out a run again, with a report."""
        return outcome_of(self._reporter.submit(run_one, spec))

    def _merge(self, trial: SearchTrial, live: LiveSearch) -> None:
        self._search.merge(trial)
        summary = self.summary
        summary.add(trial.code, trial.operations, trial.unknown, trial.reached)
        if trial.is_finding:
            best = self._found.get(trial.found)
            if best is None or trial.operations < best.operations:
                self._found[trial.found] = trial
            known = next((each for each in summary.findings if each.name == trial.found), None)
            if known is None:
                command = trial.spec.command_line()
                finding = SearchFinding(trial.found, summary.runs, trial.code, trial.summary, command)
                summary.findings.append(finding)
                finding.report = self._report(trial.spec).report
            else:
                known.runs += 1
        live.tick()


def _shortest(found: tuple[str, RunSpec]) -> RunSpec:
    name, spec = found
    return shrink(spec, [name]).spec


@contextmanager
def _scheduled(address: str) -> Iterator[Executor]:
    """Provide the workers of a dask scheduler as an executor.

    Raises:
        EnvironmentFailure: dask is not installed, or the scheduler does not answer.
    """
    client = connect(address)
    ended = threading.Event()
    closer = threading.Thread(target=_close_when_stopping, args=(client, ended))
    closer.start()
    try:
        yield client.get_executor(pure=False)
    finally:
        ended.set()
        closer.join()


def _close_when_stopping(client: Any, ended: threading.Event) -> None:
    """Close the connection to a scheduler when the search ends or is interrupted. This cancels the runs."""
    while not (is_stopping() or ended.wait(_TICK_S)):
        pass
    client.close(timeout=1)
