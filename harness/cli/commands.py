"""The commands that carry out a run, or start from its folder: ``run``, ``replay``, ``shrink`` and ``known``."""

import dataclasses
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import msgspec

from quorumquake.harness.check.known_file import draft_entries, read_known, renewed
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.cli.run_printing import announce_load, print_plan, run_and_print
from quorumquake.harness.config.capabilities.epochs import EpochOptions
from quorumquake.harness.config.command_options import DETAILED_OUTPUT, ONLY_FOR_REAL_RUNS, output_of
from quorumquake.harness.config.given_options import read_file, read_options, with_typed
from quorumquake.harness.config.options import (
    CERTIFICATES,
    CLIENT,
    HOSTS,
    KUBERNETES,
    OUT,
    OWN_COMMANDS,
    RUN,
    SERVERS,
    TRACES,
    RunSpec,
)
from quorumquake.harness.config.toml_file import read_toml
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import ExitCode, UsageError, worst_code
from quorumquake.harness.core.input_limits import open_regular
from quorumquake.harness.features.catalogue import options_that_fail
from quorumquake.harness.history.epoch_folder import sha256_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.credentials import with_typed_credentials
from quorumquake.harness.run.plan import plan_run, spec_of
from quorumquake.harness.run.run import Finished
from quorumquake.harness.run.scenario import (
    Recorded,
    Scenario,
    read_scenario,
    scenario_of,
    spec_to_repeat,
    write_scenario,
)
from quorumquake.harness.run.shared_options import BESIDE_A_CLUSTER, SHARED, shared_options
from quorumquake.harness.run.stored_code import require_own_run, require_own_scenario
from quorumquake.harness.stored.own_code import IMAGES
from quorumquake.harness.stored.searches import search_folder_at
from quorumquake.harness.system.version import own_version
from quorumquake.reports.document.publish import try_writing
from quorumquake.reports.terminal.console import say, show
from quorumquake.reports.terminal.pace import paced_say
lazy from quorumquake.harness.campaigns.seeds import many_runs
lazy from quorumquake.harness.campaigns.suite import run_suite
lazy from quorumquake.harness.cli.search_folders import drafted_entries, open_anomalies
lazy from quorumquake.harness.shrink import simulated
lazy from quorumquake.harness.shrink.real.command import shrink_real_run


def run(
    workload: str | None,
    typed: dict[str, Any],
    *,
    config: Path | None,
    dry_run: bool,
    seeds: Sequence[int] | None,
    repeat: int | None,
    junit: Path | None,
    scenario: Path | None,
    save_scenario: Path | None,
    markdown: Path | None = None,
    jobs: int | None = None,
) -> ExitCode:
    """Run a test, print its outcome, and return the exit code.

    Args:
        workload: the name of the workload; None with ``scenario``.
        typed: the options that the user gave on the command line, by name.
        config: the TOML file with further options; None looks for one in the current folder.
        dry_run: whether to print only the fault schedule.
        seeds: run the test once with each of these seeds.
        repeat: run the test this many times.
        junit: where to write the outcomes as JUnit XML.
        scenario: the scenario file to run instead of a workload.
        save_scenario: where to save the run as a scenario.
        markdown: where to write the summary as Markdown.
        jobs: how many of several runs in Docker go side by side.

    Raises:
        UsageError: the arguments do not go together.
    """
    if jobs is not None and not (seeds or repeat):
        raise UsageError("--jobs needs --seeds or --repeat")
    file = read_file(config)
    output = output_of({**file, **typed})
    with without_engine(say) if dry_run else nullcontext():
        before = _scenario_or_workload(scenario, workload, typed, file)
        spec = before.spec
        if seeds or repeat:
            _refuse_together(typed, seeds=seeds, repeat=repeat, dry_run=dry_run, save_scenario=save_scenario)
            announce_load(spec)
            seeded = [_with_seed(spec, seed, typed, file, is_scenario=bool(scenario)) for seed in seeds or ()]
            options = {**file, **typed, "jobs": jobs}
            return run_suite(lambda: many_runs(spec, seeded, repeat or 1), options, junit, markdown)
        plan = plan_run(spec)
    if dry_run:
        command = spec.command_line() if scenario is None else command_text("run", "--scenario", scenario)
        print_plan(plan, command, output.format, save_scenario)
        return ExitCode.VALID
    finished = run_and_print(plan, output, junit, markdown)
    code = finished.code
    if save_scenario:
        code = try_writing(lambda: _save(save_scenario, scenario_of(plan.spec, plan.schedule, finished.results)), code)
    if before.recorded is not None and not typed.keys() - {"out", *DETAILED_OUTPUT}:
        _compare_with_recorded(before.recorded, finished, spec)
    return code


def _save(file: Path, scenario: Scenario) -> None:
    write_scenario(file, scenario)
    say(f"the scenario is in {file}")


def _with_seed(spec: RunSpec, seed: int, typed: dict[str, Any], file: dict[str, Any], *, is_scenario: bool) -> RunSpec:
    """Return a run with another seed, given its options from the command line and from the TOML file.

    A seed can decide options of new servers, such as Raft's tick, so their spec is made anew. A scenario keeps them.
    """
    if spec.docker is None or is_scenario:
        return dataclasses.replace(spec, seed=seed)
    return spec_of(spec.workload, typed | {"seed": seed}, file, may_choose_rate=True, may_mix_commits=True)


def _scenario_or_workload(
    scenario: Path | None, workload: str | None, typed: dict[str, Any], file: dict[str, Any]
) -> Scenario:
    """Return the requested run, which is read from a scenario file or made from a workload and the options.

    Args:
        scenario: the scenario file, if the user named one.
        workload: the workload, if the user named one.
        typed: the options of the command line.
        file: the options of the TOML file. A scenario uses only some of them.

    Raises:
        UsageError: the user named both a scenario and a workload, or neither.
    """
    if workload is not None and scenario is not None:
        raise UsageError(f"omit the workload {workload}: the scenario has one")
    if scenario is not None:
        out = {name: file[name] for name in OUT if name in file}
        return _open_scenario(scenario, out | _shared_with_scenario(scenario, typed, file) | typed)
    if workload is not None:
        return Scenario(spec_of(workload, typed, file, may_choose_rate=True, may_mix_commits=True))
    raise UsageError("name a WORKLOAD, or a file with --scenario; `quorumquake list workloads` lists them")


def _shared_with_scenario(path: Path, typed: Mapping[str, Any], file: Mapping[str, Any]) -> dict[str, Any]:
    """Return what a scenario takes from the TOML file. One that names its cluster keeps its release and its servers."""
    if not file:
        return {}
    written = {name.replace("_", "-"): value for name, value in read_toml(path, open_regular).items()}
    own = read_options({"cluster": written.get("cluster")}, RUN, f"{path}: ")
    accepted = {name: each for name, each in (BESIDE_A_CLUSTER if own else SHARED).items() if name not in written}
    if "topology" in written:
        accepted.pop("version", None)
    return shared_options(file, {**own, **typed}, accepted)


def _open_scenario(path: Path, typed: Mapping[str, Any]) -> Scenario:
    """Read a scenario, and print its notes. Its title or its file names a run without a name."""
    require_own_scenario(path, typed)
    scenario = read_scenario(path, typed)
    for note in scenario.notes:
        say(note)
    name = scenario.spec.name or scenario.title or path.name
    return msgspec.structs.replace(scenario, spec=dataclasses.replace(scenario.spec, name=name))


def _refuse_together(typed: Mapping[str, Any], **given: Any) -> None:
    """Raise a UsageError if more than one option in ``given`` is set, or if ``--seeds`` comes with ``--seed``."""
    names = [f"--{name.replace('_', '-')}" for name, value in given.items() if value]
    if "seed" in typed and given["seeds"]:
        names.append("--seed")
    if len(names) > 1:
        raise UsageError(f"{names[0]} does not go together with {names[1]}")


def _compare_with_recorded(recorded: Recorded, finished: Finished, spec: RunSpec) -> None:
    """Print whether a simulated scenario had the same history as the run that it was made from."""
    if not recorded.history or not spec.simulated:
        return
    if finished.results.history_sha256 == recorded.history:
        say("The history is the same as the recorded one.")
    else:
        say(
            f"The history differs from the one that quorumquake {recorded.by} recorded: the scenario was edited, or"
            f" this version, {own_version()}, behaves differently."
        )


def replay(target: str, typed: dict[str, Any]) -> ExitCode:
    """Repeat the run in the folder ``target``, compare the old and the new history, and return the exit code.

    On the simulated cluster, different histories make the result at best unknown.
    """
    before = RunFolder.open(Path(target))
    spec = _spec_for_replay(before, typed)
    plan = plan_run(spec)
    finished = run_and_print(plan, output_of(typed))
    return worst_code([finished.code, _compare_histories(before, finished, spec, details="details" in typed)])


def _stored_spec(folder: RunFolder, typed: Mapping[str, Any]) -> RunSpec:
    require_own_run(folder, typed)
    return spec_to_repeat(folder)


def _spec_for_replay(folder: RunFolder, typed: Mapping[str, Any]) -> RunSpec:
    """Return the spec of a stored run, changed by the options that the user gave to ``replay``.

    Raises:
        UsageError: an option has no effect on the cluster of the run, or a file is wrong.
    """
    spec = with_typed_credentials(_stored_spec(folder, typed), typed)
    for name, option in (CERTIFICATES | CLIENT | OWN_COMMANDS | SERVERS).items():
        if name in typed and not option.applies(spec.cluster_choice):
            raise UsageError(f"--{name} is for a run with {option.needs}")
    chosen = with_typed({}, typed)
    replaced = (*TRACES, *CERTIFICATES, *HOSTS, *KUBERNETES, *OWN_COMMANDS)
    changes = {RUN[name].field: chosen[name] for name in replaced if name in typed}
    if not CLIENT.keys().isdisjoint(typed):
        changes.update({option.field: chosen.get(name, "") for name, option in CLIENT.items()})
    if spec.docker:
        images = {SERVERS[name].field: typed[name] for name in IMAGES if name in typed}
        changes["docker"] = dataclasses.replace(spec.docker, **images)
    changes["out"] = typed.get("out", str(folder.path.parent.parent))
    changes["shipped"] = None  # today's findings count, as does today's date
    changes["only_reports"] = False
    if file := typed.get("known"):
        changes.update(known=file, accepted=read_known(Path(file)))
    else:
        changes.update(accepted=renewed(spec.accepted))
    return dataclasses.replace(spec, **changes)


def known(target: str) -> ExitCode:
    """Print a draft entry for ``--known`` for each anomaly of a run or a search that is not yet accepted."""
    if search := search_folder_at(Path(target)):
        entries = drafted_entries(open_anomalies(search, Path(target)))
    else:
        folder = RunFolder.open(Path(target))
        results = read_results(folder)
        if results.stage != "judged":
            raise UsageError(f"the run {folder.path} was not checked; use `{command_text('check', folder.path)}` first")
        entries = draft_entries(results)
    if entries:
        show(entries.rstrip("\n"))
        say("add these entries to the file for --known; each needs the link to a bug report, and a date")
    else:
        say(f"the {'search' if search else 'run'} has no anomaly that needs an entry")
    return ExitCode.VALID


def shrink(target: Path, typed: dict[str, Any], save_scenario: Path | None) -> ExitCode:
    """Shrink a run with an anomaly, then carry out and report what is left of it."""
    if search_folder_at(target):
        report = command_text("bug-report", target)
        raise UsageError(
            f"{target} is a search, which shrinks its programs itself: use `{report}`, or name the folder of one run"
        )
    folder = None if target.suffix == ".toml" else RunFolder.open(target)
    spec = with_typed_credentials(_stored_spec(folder, typed) if folder else _open_scenario(target, typed).spec, typed)
    if not spec.simulated:
        if folder is None:
            raise UsageError(f"{target} is for a real cluster: run it until it fails, and shrink the run's folder")
        return shrink_real_run(folder, spec, typed, save_scenario)
    if idle := [name for name in ONLY_FOR_REAL_RUNS if name in typed]:
        raise UsageError(f"--{idle[0]} is for a run on a real TiKV, and this one is simulated")
    if EpochOptions.read(spec).epoch_size or (folder and folder.is_long):
        raise UsageError(
            "a run with epochs cannot shrink; look for its anomaly in short runs with `quorumquake explore`"
        )
    # The anomaly to look for may be a known one.
    spec = dataclasses.replace(
        spec, known="", accepted=(), only_new=False, trace_url=typed.get("trace-url", spec.trace_url)
    )
    if folder:
        spec = _failing_at_reported(spec, read_results(folder))
    for note in plan_run(spec).notes:
        say(note)
    found = simulated.shrink(spec, say=paced_say())
    plan = plan_run(dataclasses.replace(found.spec, out=typed.get("out", found.spec.out)))
    finished = run_and_print(plan, output_of(typed))
    code = try_writing(lambda: write_scenario(save_scenario, found), finished.code) if save_scenario else finished.code
    file = save_scenario if save_scenario and save_scenario.is_file() else finished.folder.scenario
    say(f"repeat it with: {command_text('run', '--scenario', file)}")
    return code


def _failing_at_reported(spec: RunSpec, results: Results) -> RunSpec:
    """Return a spec that fails at the first advisory finding, if the run has nothing else to shrink."""
    if results.anomalies() or not (reported := results.only_reported()):
        return spec
    options = options_that_fail(reported[0].name)
    return dataclasses.replace(spec, **{RUN[name].field: value for name, value in options.items()})


def _compare_histories(before: RunFolder, finished: Finished, spec: RunSpec, *, details: bool) -> ExitCode:
    """Print whether a replay has the history of the run ``before``. Return UNKNOWN if a simulated one differs."""
    old = sha256_of(before) if before.is_long else History.load(before.path).sha256()
    new = finished.results.history_sha256
    if old == new:
        say(f"The history is the same as before: {new}" if details else "The history is the same as before.")
        return ExitCode.VALID
    if not spec.simulated:
        say("The history differs from before, as expected on a real cluster.")
        return ExitCode.VALID
    say(f"The history differs from before: {new}, not {old}. Was it recorded by another version, or interrupted?")
    return ExitCode.UNKNOWN
