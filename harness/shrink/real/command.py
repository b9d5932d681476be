"""Carries out ``quorumquake shrink`` for a real run: runs the variants in Docker, and saves the best one."""

import contextlib
import functools
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from quorumquake.harness.check.findings import anomalies_by_sort, sort_of
from quorumquake.harness.check.parts import history_of
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.config.capabilities import declared
from quorumquake.harness.config.command_options import SHRINK, ShrinkOptions
from quorumquake.harness.config.given_options import fields_of
from quorumquake.harness.config.options import CLIENT, OWN_COMMANDS, RUN, SERVERS, RunSpec
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.features.catalogue import options_that_fail
from quorumquake.harness.history.fault_table import nemesis_row
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.storm.entries import STORM_RECORD, read_storm
from quorumquake.harness.run.plan import Plan, plan_run
from quorumquake.harness.run.run import Finished, run
from quorumquake.harness.run.scenario import Scenario, read_scenario, scenario_text, write_scenario
from quorumquake.harness.run.stored import check_of
from quorumquake.harness.shrink.real.causes import suspicion_of
from quorumquake.harness.shrink.real.search import OVERHEAD_S, Repeat, Variant, VariantSearch
from quorumquake.harness.shrink.real.variants import VariantScenarios, keeps_times, options_in_docker, simpler_values
from quorumquake.harness.stored.spec import read_description
from quorumquake.harness.system import machine_clock
from quorumquake.nemesis.registry import FAULTS
from quorumquake.reports.document.publish import publish
from quorumquake.reports.run.story import build_story
from quorumquake.reports.shrink.result import SHRUNK, ShrinkResult, TriedVariant
from quorumquake.reports.shrink.views import shrink_document, variant_words
from quorumquake.reports.terminal.console import say

_USUAL_LENGTH_S: Final = 150  # the original run may have been lucky to fail early
_LENGTH_MARGIN: Final = 1.5  # times the time that the original run needed to fail
_FEWEST_RUNS: Final = 15  # by default, a run tests for at most the time limit divided by this number
_PLANNED_SHARE: Final = 0.98  # of the time limit, because the last run may be slower than the others
_SHORTEST_S: Final = 10
_MOST_ERRORS: Final = 3  # runs in a row that the environment ends


class Order(NamedTuple):
    """What a capability gets to shrink a run in its own way. It returns an exit code, or None to leave the run.

    Attributes:
        plan: returns the plan of the same run on a new cluster in Docker, without faults.
        new_folder: creates the folder of the search.
        deadline: by the machine's monotonic clock.
        typed: the options from the command line.
    """

    source: RunFolder
    results: Results
    plan: Callable[[], Plan]
    new_folder: Callable[[], RunFolder]
    deadline: float
    typed: Mapping[str, Any]


def shrink_real_run(source: RunFolder, spec: RunSpec, typed: Mapping[str, Any], save_scenario: Path | None) -> ExitCode:
    """Search for a smaller scenario with the finding of a real run, print the result, and return the exit code.

    Raises:
        UsageError: the run has no finding, or cannot be repeated in Docker.
        EnvironmentFailure: there is no Docker engine, or no place to write.
    """
    asked = ShrinkOptions(**fields_of(SHRINK, typed))
    deadline = machine_clock.monotonic() + _PLANNED_SHARE * asked.time_limit_s
    results = read_results(source)
    sort, anomaly = _finding_to_shrink(source, spec, results)
    of_runs = {name: typed[name] for name in CLIENT | OWN_COMMANDS | SERVERS if name in typed}
    usual_out = spec.out if Path(spec.out).is_dir() else RUN["out"].default  # explore removes a round's folder
    new_folder = functools.partial(RunFolder.create, Path(typed.get("out", usual_out)), "shrink", f"seed{spec.seed}")

    def plan() -> Plan:
        scenarios = VariantScenarios(spec, options_in_docker(spec, read_description(source), of_runs))
        return plan_run(scenarios.scenario(Variant(frozenset())).spec)

    order = Order(source, results, plan, new_folder, deadline, {**typed, "save-scenario": save_scenario})
    for shrinker in declared("shrinkers"):
        if (code := shrinker(order)) is not None:
            return code
    length_s = _run_length_s(spec, anomaly, asked)
    if save_scenario and not save_scenario.parent.is_dir():
        raise UsageError(f"--save-scenario: there is no folder {save_scenario.parent}")
    options = options_in_docker(spec, read_description(source), of_runs) | {"time-limit": length_s}
    options |= options_that_fail(anomaly.name)
    scenarios = VariantScenarios(spec, options)

    history = history_of(check_of(spec), source)
    suspicion = _suspicion_in(source, results, history, anomaly)
    kinds = scenarios.possible_kinds(suspicion)
    if lacking := [kind for kind in suspicion if kind in FAULTS and kind not in kinds]:
        say(f"the new clusters cannot have these faults of the run: {listed(lacking)}")
    scenario_of = functools.cache(scenarios.scenario)
    scenario_of(Variant(frozenset(kinds)))  # refuses wrong options before the search has a folder
    folder = new_folder()
    say(f"looking for {sort} in runs of {length_s:g} s on new clusters in Docker, with {options['version']}")
    say(f"starting from {count(len(kinds), 'kind')} of faults; recording to {folder.path}")

    # No scenario stores these.
    unsaved = {name: typed[name] for name in (*CLIENT, *OWN_COMMANDS, "workload-opt") if name in typed}
    repeats = _Repeats(scenario_of, sort, folder.path, unsaved)
    search = VariantSearch(
        {kind: suspicion[kind] for kind in kinds},
        simpler_values(options),
        repeats.run_variant,
        lambda: deadline - machine_clock.monotonic(),
        length_s,
        programs=_programs_before(source, results, history, anomaly) if STORM_RECORD.path(source).exists() else (),
    )
    try:
        ended = _search_to_end(search)
    finally:  # also after an error of the harness
        best = scenario_of(search.best())
        for file in filter(None, (folder.scenario, save_scenario)):
            write_scenario(file, best)
    result = _result_of(search, repeats, best, save_scenario or folder.scenario, ended)
    _save_result(result, folder, source)
    return publish(shrink_document(result), json=result if typed.get("format") == "json" else None)


def _finding_to_shrink(source: RunFolder, spec: RunSpec, results: Results) -> tuple[str, Anomaly]:
    """Return the sort of a run's leading finding, and its anomaly. Raises UsageError."""
    if not spec.uses_library:
        raise UsageError("a run on an SQL database or a running service cannot shrink: new clusters have only TiKV")
    if results.stage != "judged":
        raise UsageError(f"the run {source.path} has no verdict; use `{command_text('check', source.path)}` first")
    if not (findings := anomalies_by_sort(results)):
        raise UsageError("the run has no anomaly, and nothing that is only reported")
    return next(iter(findings.items()))


def _run_length_s(spec: RunSpec, anomaly: Anomaly, asked: ShrinkOptions) -> float:
    """Return the time limit of each repeat. Raises UsageError if the search has no time for one."""
    if asked.round_time_s:
        length_s = asked.round_time_s
    elif (
        keeps_times(spec)
        or spec.operations is not None
        or any(nemesis_row(name).needs_full_length for name in spec.nemesis)
    ):
        length_s = spec.time_limit_s
    else:
        wanted_s = max(_LENGTH_MARGIN * (anomaly.end_ns or 0) / SECOND, min(spec.time_limit_s, _USUAL_LENGTH_S))
        length_s = max(round(min(wanted_s, asked.time_limit_s / _FEWEST_RUNS)), _SHORTEST_S)
    if _PLANNED_SHARE * asked.time_limit_s <= length_s + OVERHEAD_S:
        raise UsageError(f"--time-limit is too short: one run alone needs about {length_s + OVERHEAD_S:g} s")
    return length_s


def _suspicion_in(folder: RunFolder, results: Results, history: History, anomaly: Anomaly) -> dict[str, float]:
    """Return how suspect each kind of fault in a run is."""
    story = build_story(folder, results, history)
    if story is None or sort_of(explained := results.anomalies()[story.anomaly]) != sort_of(anomaly):
        return suspicion_of(anomaly, faults_of(history), ())
    return suspicion_of(explained, faults_of(history), [fault.kind for fault in story.touching])


def _programs_before(folder: RunFolder, results: Results, history: History, anomaly: Anomaly) -> list[str]:
    """Return the last programs that a storm ran on the region of an anomaly."""
    story = build_story(folder, results, history)  # a run that has only broken a rule has none
    regions = anomaly.about.regions or (story.regions if story else [])
    found = read_storm(folder).leading_to(regions, anomaly.end_ns or 0)
    return list(dict.fromkeys(program_run.program for program_run in found))


def _search_to_end(search: VariantSearch) -> ExitCode:
    """Run a search, and return the exit code that applies if no run had the finding."""
    try:
        search.run()
    except KeyboardInterrupt:
        say("interrupted; this is the best scenario so far")
        return ExitCode.INTERRUPTED
    except (EnvironmentFailure, UsageError) as error:
        say(f"the search ends early: {error}")
        return error.code
    return ExitCode.UNKNOWN


class _Repeats:
    """Runs variants below ``folder``, and keeps the folders of the runs that had a finding or an error.

    Args:
        scenario_of: returns the scenario of a variant.
        sort: the sort of finding that counts as a failure.
        folder: the folder of the search.
        client: the options of the client that the user gave, because a scenario cannot name a driver.

    Attributes:
        others: the folder of the first run with each other sort of finding.
    """

    def __init__(
        self, scenario_of: Callable[[Variant], Scenario], sort: str, folder: Path, client: Mapping[str, Any]
    ) -> None:
        self.sort = sort
        self.others: dict[str, str] = {}
        self._scenario_of = scenario_of
        self._folder = folder
        self._client = client
        self._runs = 0
        self._errors_in_row = 0

    def run_variant(self, variant: Variant, is_fresh: bool) -> Repeat:
        """Run a variant on a new cluster. Raises KeyboardInterrupt, or EnvironmentFailure after several errors."""
        try:
            scenario = self._scenario_of(variant)
        except UsageError:
            if not variant.changes:
                raise
            return Repeat(None)  # the workload or the driver cannot do with the simpler option
        self._runs += 1
        words = variant_words(sorted(variant.kinds), dict(variant.changes))
        say(f"run {self._runs} {'measures' if is_fresh else 'tries'} {words}")
        out = self._folder / f"run{self._runs}"
        try:
            outcome = self._outcome_of(self._run_from_file(scenario, out), scenario.spec.time_limit_s)
        except EnvironmentFailure as error:
            self._errors_in_row += 1
            if self._errors_in_row >= _MOST_ERRORS:
                raise
            say(f"  does not count: {error}")
            return Repeat(None)
        self._errors_in_row = 0
        if not outcome.folder:
            shutil.rmtree(out, ignore_errors=True)
        return outcome

    def _run_from_file(self, scenario: Scenario, out: Path) -> Finished:
        """Run a scenario from its file, so that the search measures exactly what the user gets."""
        file = out.with_suffix(".toml")
        write_scenario(file, scenario)
        typed = {**self._client, "out": str(out), "no-keep-data": True}
        if (servers := scenario.spec.docker) and servers.debug_info:  # it depends on the machine, so no file has it
            typed["debug-info"] = servers.debug_info
        return run(plan_run(read_scenario(file, typed).spec))

    def _outcome_of(self, finished: Finished, length_s: float) -> Repeat:
        results = finished.results
        if finished.got_signal:
            raise KeyboardInterrupt
        path = str(finished.folder.path)
        findings = anomalies_by_sort(results)
        new_sorts = [sort for sort in findings if sort != self.sort and sort not in self.others]
        self.others |= dict.fromkeys(new_sorts, path)
        if anomaly := findings.get(self.sort):
            say(f"  failed: {anomaly.name}")
            history = finished.history
            unused_s = max(length_s - int(history.time[-1]) / SECOND, 0) if history.n else 0
            return Repeat(True, _suspicion_in(finished.folder, results, history, anomaly), path, unused_s)
        if finished.failure and results.valid is not False:
            raise EnvironmentFailure(finished.failure)
        say(f"  had only another finding: {listed(list(findings))}" if findings else "  had no anomaly")
        return Repeat(False, folder=path if new_sorts else "")


def _result_of(search: VariantSearch, repeats: _Repeats, best: Scenario, file: Path, ended: ExitCode) -> ShrinkResult:
    """Sum up a search whose best scenario is in ``file``."""

    def counted(variant: Variant) -> TriedVariant:
        trials = search.trials.get(variant, [])
        fresh = search.fresh.get(variant, [])
        return TriedVariant(
            kinds=sorted(variant.kinds),
            changes=dict(sorted(variant.changes)),
            trials=len(trials),
            failed_trials=sum(repeat.failed is True for repeat in trials),
            fresh=len(fresh),
            failed_fresh=sum(repeat.failed is True for repeat in fresh),
            folders=[repeat.folder for repeat in (*trials, *fresh) if repeat.failed],
        )

    tried = [counted(variant) for variant in search.trials | search.fresh]
    return ShrinkResult(
        finding=repeats.sort,
        best=counted(search.best()),
        tried=tried,
        other_findings=repeats.others,
        scenario=scenario_text(best),
        repeat=command_text("run", "--scenario", str(file), *best.spec.replay_options()),
        exit_code=ExitCode.ANOMALY if any(variant.folders for variant in tried) else ended,
    )


def _save_result(result: ShrinkResult, folder: RunFolder, source: RunFolder) -> None:
    """Save the result in the folder of the search, and for ``bug-report`` in those of the runs that it is about."""
    folder.write_json(folder.path / SHRUNK, result)
    if result.best.failed_fresh:
        for path in (source.path, *result.best.folders):
            with contextlib.suppress(EnvironmentFailure):  # the original run may be read-only
                folder.write_json(Path(path, SHRUNK), result)
