"""Compares the runs of two releases."""

import glob
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from quorumquake.checkers.run.upgrade import UpgradeStep
from quorumquake.harness.check.known_file import read_known
from quorumquake.harness.check.pace import pace_of, timing_in
from quorumquake.harness.check.stored_run import read_results, read_spec
from quorumquake.harness.compare.conditions import other_debug_info, other_options, other_scenarios, other_settings
from quorumquake.harness.compare.lockstep import read_lockstep
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.config.public_options import public_value
from quorumquake.harness.core.errors import ExitCode, UsageError, worst_code
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.core.verdict import code_of
from quorumquake.harness.drill.compare import compare_drills
from quorumquake.harness.drill.folder import is_drill
from quorumquake.harness.history.run_folder import SPEC, RunFolder
from quorumquake.harness.records.release_bugs import Build, only_in
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.stored import judge_run, shown_history
from quorumquake.harness.run.stored_code import with_same_trust
from quorumquake.nemesis.registry import ALL, FAULTS, expand, names_of
from quorumquake.reports.campaigns.trial import verdict_of
from quorumquake.reports.compare.differences import compare_sides
from quorumquake.reports.compare.result import AFTER, ComparedRun, Comparison, Side, UpgradeRuns
from quorumquake.reports.compare.upgrade_costs import costs_of
from quorumquake.reports.compare.views import comparison_document
from quorumquake.reports.document.publish import publish
from quorumquake.reports.drill.result import DRILL_RESULT
from quorumquake.reports.statistics.measures import Basis, harness_limit, measure, measure_writes, recoveries
from quorumquake.reports.statistics.overview import overview
from quorumquake.reports.upgrade.words import steps_in
from quorumquake.reports.words.advisory import title_of
from quorumquake.reports.words.release_bugs import KNOWN_BUGS, bugs_line, builds_of
from quorumquake.reports.words.run_facts import merged_facts, run_facts
from quorumquake.workloads.parts.registry import declared_options, harmless_options

Known = Sequence[KnownAnomaly] | None  # the accepted anomalies; None keeps those that each run accepted


def compare(
    path_a: str, path_b: str, typed: Mapping[str, Any], page: Path | None, path_upgrade: str | None = None
) -> ExitCode:
    """Compare two sets of runs, print what differs, and write it as a page. Return 1 if B is worse.

    Args:
        path_a: the runs of the old release: a folder or a pattern.
        path_b: the runs of the new release.
        typed: the options from the command line, by name.
        page: where to write the HTML page, if anywhere.
        path_upgrade: further runs, which upgraded a cluster from A to B.

    Raises:
        UsageError: there are no runs at a path, or they cannot be compared.
        EnvironmentFailure: the page cannot be written.
    """
    if is_drill(Path(path_a)) or is_drill(Path(path_b)):
        return compare_drills(path_a, path_b, typed, page, path_upgrade)
    folders = [_find_runs(path) for path in (path_a, path_b)]
    if common := {folder.path for folder in folders[0]} & {folder.path for folder in folders[1]}:
        raise UsageError(f"both {path_a} and {path_b} contain the run {min(common)}")
    specs = with_same_trust([[read_spec(folder) for folder in side] for side in folders])
    upgraded_a, upgraded_b = ([len(spec.releases) > 1 for spec in side] for side in specs)
    only_a_upgrades = all(upgraded_a) and not any(upgraded_b)
    only_b_upgrades = all(upgraded_b) and not any(upgraded_a)
    one_upgrades = only_a_upgrades or only_b_upgrades
    test_of = partial(_test_of, names_upgrade=not one_upgrades)
    known = read_known(Path(typed["known"])) if typed.get("known") else None
    _require_same_tests(specs[0], specs[1], test_of)
    a, b = (
        _read_side(path, side, own, test_of, known)
        for path, side, own in zip((path_a, path_b), folders, specs, strict=True)
    )
    notes = [*other_scenarios(*specs), *other_options(*specs), *other_settings(*folders), *other_debug_info(*folders)]
    if drills := [str(drill) for path in (path_a, path_b) for drill in _drills_at(path)[-1:]]:
        notes.append(f"This leaves out drills, which `compare` takes by their own folders: {listed(drills)}.")
    if crowded := [run for run in (*a.runs, *b.runs) if run.crowding]:
        notes.append(f"The times leave out {count(len(crowded), 'run')} on a crowded machine: {crowded[0].crowding}.")
    if one_upgrades:
        notes.insert(0, _upgrade_note(specs[0], specs[1]))
    upgrade = _read_upgrade(path_upgrade, specs, known) if path_upgrade else None
    lockstep, on_searches = read_lockstep(_paths_at(path_b), specs[0], specs[1], known)
    optional = _drawn_recoveries([*specs[0], *specs[1]])
    comparison = compare_sides(
        a, b, notes + on_searches, is_cost=only_b_upgrades, upgrade=upgrade, lockstep=lockstep, optional=optional
    )
    if not comparison.differences and not crowded:
        raise UsageError(f"{path_a} and {path_b} have no number in common: on one side no run of a test has ended")
    _add_known_bugs(comparison, *map(_builds_in, folders))
    json = comparison if typed.get("format") == "json" else None
    return publish(comparison_document(comparison, page), json=json, page=page)


def _read_side(
    path: str, folders: Sequence[RunFolder], specs: Sequence[RunSpec], test_of: Callable[[RunSpec], str], known: Known
) -> Side:
    runs = [
        _read_run(folder, spec, _read_results(folder, known), test_of(spec))
        for folder, spec in zip(folders, specs, strict=True)
    ]
    return Side(path, merged_facts(map(run_facts, folders)), runs)


def _drawn_recoveries(specs: Sequence[RunSpec]) -> list[str]:
    """Return the measures of faults that only ``all`` or ``deep`` asked for. Few seeds may have drawn them."""
    if not all(spec.faults is None and ALL in (spec.named or ()) for spec in specs):
        return []
    named = {name for spec in specs for name in spec.named or ()}
    return [f"{AFTER}{kind}" for kind in FAULTS if named.isdisjoint(names_of([kind]))]


def _add_known_bugs(comparison: Comparison, old: Sequence[Build], new: Sequence[Build]) -> None:
    for side, builds in ((comparison.a, old), (comparison.b, new)):
        if builds:
            side.facts[KNOWN_BUGS] = bugs_line(builds)
    if old and new:
        comparison.mended, comparison.brought = only_in(old, new), only_in(new, old)


def _builds_in(folders: Sequence[RunFolder]) -> list[Build]:
    return list(dict.fromkeys(build for folder in folders for build in builds_of(folder)))


def _read_upgrade(path: str, specs: Sequence[Sequence[RunSpec]], known: Known) -> UpgradeRuns:
    """Read the runs of an upgrade between the releases that both sides ran.

    Raises:
        UsageError: a run had no upgrade, or one between other releases.
    """
    folders = _find_runs(path)
    releases = [{spec.docker.version for spec in side if spec.docker} for side in specs]
    runs: list[ComparedRun] = []
    steps: list[UpgradeStep] = []
    for folder in folders:
        spec = read_spec(folder)
        if len(spec.releases) < 2:
            raise UsageError(f"the run {folder.path} had no rolling upgrade, as --upgrade needs it")
        old, new = spec.releases
        if old not in releases[0] or new not in releases[1]:
            raise UsageError(f"the run {folder.path} had an upgrade from {old} to {new}, which is not one from A to B")
        results = _read_results(folder, known)
        runs.append(_read_run(folder, spec, results, _test_of(spec, names_upgrade=False)))
        steps += steps_in(results)
    return UpgradeRuns(path, runs, costs_of(steps))


def _paths_at(target: str) -> list[Path]:
    return [Path(target)] if Path(target).exists() else [Path(name) for name in glob.glob(target)]  # noqa: PTH207


def _drills_at(target: str) -> list[Path]:
    return sorted(file.parent for path in _paths_at(target) if path.is_dir() for file in path.rglob(DRILL_RESULT))


def _find_runs(target: str) -> list[RunFolder]:
    """Return the runs at a path: a run folder or a file in one, a folder that contains runs, or a pattern.

    The runs of drills do not count: their failures would look like the latency of a run without faults.
    """
    found: set[Path] = set()
    for path in _paths_at(target):
        if path.is_dir():
            found |= {file.parent for file in path.resolve().rglob(SPEC)}
        else:
            found.add(RunFolder.open(path).path)
    if not found:
        raise UsageError(f"there is no run at {target}; give a run folder, or a folder that contains run folders")
    if not (runs := [RunFolder(path) for path in sorted(found) if not is_drill(path)]):
        newest = max(_drills_at(target) or found)
        raise UsageError(f"{target} has only drills; give the folder of one drill, such as {newest}")
    return runs


def _test_of(spec: RunSpec, *, names_upgrade: bool) -> str:
    """Name the test: the workload with the options that were changed, the faults, and whether there was an upgrade."""
    usual = {option.name: option.default for option in declared_options(spec.workload)}
    changed = {name: value for name, value in spec.workload_options.items() if value != usual.get(name)}
    changed = public_value("workload-opt", changed, harmless_options(spec.workload, spec.workload_options))
    options = [f"{name}={value}" for name, value in changed.items() if "\n" not in str(value)]  # not whole files
    upgrade = "; upgrade" if len(spec.releases) > 1 and names_upgrade else ""
    faults = expand([*spec.nemesis, *spec.left_out], {}) if spec.left_out else spec.nemesis  # whatever the seed chose
    return f"{' '.join([spec.workload, *options])}; {', '.join(faults) or 'no faults'}{upgrade}"


def _require_same_tests(a: Sequence[RunSpec], b: Sequence[RunSpec], test_of: Callable[[RunSpec], str]) -> None:
    workloads_a, workloads_b = (sorted({spec.workload for spec in side}) for side in (a, b))
    if workloads_a != workloads_b:
        raise UsageError(f"the workloads differ: A ran {listed(workloads_a)}, and B ran {listed(workloads_b)}")
    tests_a, tests_b = (set(map(test_of, side)) for side in (a, b))
    if only := tests_a ^ tests_b:
        side = "A" if min(only) in tests_a else "B"
        raise UsageError(f"the faults or the options of the workload differ: only {side} has the test {min(only)!r}")


def _upgrade_note(a: Sequence[RunSpec], b: Sequence[RunSpec]) -> str:
    """Say which side was upgraded, if only one was, and from which release to which."""
    words: list[str] = []
    for name, side in (("A", a), ("B", b)):
        releases = sorted({spec.releases or ("",) for spec in side})
        changes = [f"from {' to '.join(versions)}" for versions in releases if len(versions) > 1]
        stayed = listed([versions[0] for versions in releases])
        words.append(f"{name} was upgraded {listed(changes)}" if changes else f"{name} ran {stayed} throughout")
    advice = " Give the runs without an upgrade first, to see what it costs." if len(a[0].releases) > 1 else ""
    return f"{words[0]}, and {words[1]}.{advice}"


def _read_results(folder: RunFolder, known: Known) -> Results:
    """Read the results of a run. If it has an anomaly and ``known`` lists accepted anomalies, check it again."""
    results = read_results(folder)
    if known is not None and results.exit_code == ExitCode.ANOMALY:
        failure, kind = results.failure, results.failure_kind
        results, _ = judge_run(folder, interrupted=results.interrupted, known=known)
        if failure:  # the new check cannot see a failure of the environment, whose exit code the anomaly had hidden
            results.failure, results.failure_kind = failure, kind
            results.exit_code = worst_code([code_of(results.valid), ExitCode.ENVIRONMENT])
    return results


def _read_run(folder: RunFolder, spec: RunSpec, results: Results, test: str) -> ComparedRun:
    """Take the verdict of a run from its results, and measure its history, unless the run failed."""
    verdict = verdict_of(results.exit_code) if results.stage == "judged" else "failed"
    measures: dict[str, float] = {}
    bases: dict[str, Basis] = {}
    crowding = results.crowding or ""
    if verdict != "failed" and not crowding:
        history = shown_history(spec, folder)
        seen, timing = overview(history, spec.concurrency), timing_in(history, pace_of(spec))
        if not (crowding := harness_limit(spec, timing)):
            measures, bases = measure(seen, timing)
            measures |= {f"{AFTER}{kind}": took for kind, took in recoveries(seen).items()} | measure_writes(results)
    return ComparedRun(
        folder=str(folder.path),
        test=test,
        seed=spec.seed,
        verdict=verdict,
        anomalies=sorted({name for checked in results.verdicts if checked.valid is False for name in checked.counts}),
        measures=measures,
        history_sha256=results.history_sha256,
        known=[f"{entry.label} ({entry.anomaly})" for entry in results.known if entry.covers],
        peaks=results.peaks(),
        reported=sorted(set(map(title_of, results.only_reported()))),
        crowding=crowding,
        bases=bases,
    )
