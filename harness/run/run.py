"""Carries out a planned run: records it, judges the history, writes the results and the report.

Whatever fails on the way, the operations recorded until then are judged: an anomaly counts more than the failure.
"""

import dataclasses
import traceback
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import msgspec

from quorumquake.harness.check.one_history import claim_of
from quorumquake.harness.check.parts import history_of
from quorumquake.harness.check.stored_run import read_results, read_spec, write_spec
from quorumquake.harness.check.whole_run import check_run
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import EarlyStop, EnvironmentFailure, ExitCode, FaultsLeft, describe, worst_code
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.core.verdict import code_of
from quorumquake.harness.feature.rare_hooks import SavesEvidence
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder, open_entries
from quorumquake.harness.records.live import announcements_folder
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.announcement import Announcer
from quorumquake.harness.run.held_cluster import HeldCluster
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import Plan
from quorumquake.harness.run.scenario import Recorded, Scenario, scenario_of, write_scenario
from quorumquake.harness.run.stored import check_of
from quorumquake.harness.stored.exits import read_exits
from quorumquake.harness.stored.records import record_sizes
from quorumquake.harness.system.cut_off import current_cut_off
from quorumquake.harness.system.tuning import no_garbage_collection
from quorumquake.nemesis.journal_healing import stopped_by
lazy from quorumquake.harness.run.kubernetes import run_in_job
lazy from quorumquake.reports.run.html import write_report


class Finished(msgspec.Struct):
    """A run that has ended. ``failure`` is the error that ended it early, in one sentence.

    ``got_signal`` says whether Ctrl-C or SIGTERM came, also after the last operation.
    """

    folder: RunFolder
    results: Results
    history: History
    code: ExitCode
    failure: str = ""
    got_signal: bool = False


def run(plan: Plan, watcher: Watcher | None = None) -> Finished:
    """Carry out a plan: record, judge, report.

    Raises:
        EnvironmentFailure: there is no place to write, or the cluster failed before the first operation.
    """
    spec = plan.spec
    watcher = watcher or Watcher()
    folder = RunFolder.create(Path(spec.out), plan.workload.name, f"seed{spec.seed}")
    watcher.say(f"recording to {folder.path}")
    if not (announcements := announcements_folder()):
        return _run_in(folder, plan, watcher)
    watched = msgspec.structs.replace(plan, spec=dataclasses.replace(spec, live=True))
    with closing(Announcer(announcements, folder.path, watcher)) as announcer:
        return _run_in(folder, watched, announcer)


def _run_in(folder: RunFolder, plan: Plan, watcher: Watcher) -> Finished:
    spec = plan.spec
    if not spec.cluster_choice.in_kubernetes:
        return run_here(plan, folder, watcher)
    run_in_job(plan, folder, watcher.say)
    results = read_results(folder)
    return Finished(folder, results, history_of(check_of(spec), folder), ExitCode(results.exit_code), results.failure)


def run_here(plan: Plan, folder: RunFolder, watcher: Watcher) -> Finished:
    """Carry out a run in this process, and in an empty folder: record, check, save the evidence, report."""
    _write_beginning(plan, folder)
    with HeldCluster(plan, folder, watcher) as held:  # servers in Docker run until the end of this block
        live = record_run(plan, folder, watcher)

        watcher.begin_check()
        results, history = check_run(check_of(read_spec(folder)), folder, interrupted=live.interrupted, reuse=True)
        held.save_evidence(live.joined(SavesEvidence), results, history)
    results.warnings += live.warnings

    failures = [live.failure, held.failure, faults_left(plan.spec, folder)]
    _report(plan, folder, results, history, failures, scenario=live.scenario)
    got_signal = live.got_signal or held.is_interrupted
    return Finished(folder, results, history, ExitCode(results.exit_code), results.failure, got_signal)


def _write_beginning(plan: Plan, folder: RunFolder) -> None:
    write_spec(folder, plan.spec, plan.cluster, plan.trace_seed)
    claim = claim_of(plan.spec, plan.workload)
    folder.write_json(folder.results, Results(stage="running", workload=plan.spec.workload, claim=claim))


def _report(
    plan: Plan,
    folder: RunFolder,
    results: Results,
    history: History,
    failures: Sequence[Exception | None],
    *,
    scenario: Scenario | None,
) -> None:
    """Write the results and the report, with the first of the failures. If that fails, the results say so."""
    spec = plan.spec
    results.record_sizes = record_sizes(folder)
    failure, *later = [error for error in failures if error] or [None]
    _note_failure(results, failure)
    if results.stopped_early:  # that is no error, so it must not hide one
        results.warnings += [describe(error)[0] for error in later if error]
    try:
        write_spec(folder, spec, plan.cluster, plan.trace_seed)  # again: the cluster can describe more of itself now
        folder.write_json(folder.results, results)
        if scenario:
            write_scenario(folder.scenario, msgspec.structs.replace(scenario, recorded=Recorded.of(results)))
        elif spec.faults is not None:
            write_scenario(folder.scenario, scenario_of(spec, plan.schedule, results))
        if plan.needs_report is None or plan.needs_report(results, history):
            with no_garbage_collection():  # it would spend 0.3 s on the objects of pandas and matplotlib
                write_report(folder, history)
    except Exception as error:  # noqa: BLE001 (the verdict is still reported)
        failure = failure or error
        _note_failure(results, failure)
    if failure and describe(failure)[1] == ExitCode.INTERNAL:
        traceback.print_exception(failure)


def _note_failure(results: Results, failure: Exception | None) -> None:
    """Record a failure in the results. Exit code precedence: an anomaly, then this failure, then any other outcome."""
    if failure is not None:
        results.failure, code = describe(failure)
        if isinstance(failure, EarlyStop | FaultsLeft):
            results.failure_kind = "early-stop" if isinstance(failure, EarlyStop) else "faults-left"
        results.exit_code = worst_code([code_of(results.valid), code])


def faults_left(spec: RunSpec, folder: RunFolder) -> EnvironmentFailure | None:
    """Return an error if the journal has faults that were not seen to end."""
    left = open_entries(folder.journal)
    stays = spec.cluster_choice.kept or spec.is_guest
    if not stays:  # the checker of the servers judges a server that does not start again, and --known may accept that
        down = {server_exit.node for server_exit in read_exits(folder.exits) or () if server_exit.restarted is None}
        left = [entry for entry in left if down.isdisjoint(stopped_by(entry))]
    if not left or current_cut_off().has_cut:  # the faults of a round that was cut off have ended with its cluster
        return None
    kinds = ", ".join(dict.fromkeys(entry.fault for entry in left))
    if not stays:
        return FaultsLeft(f"these faults could not be undone: {kinds}. The report has what was measured at their ends")
    if spec.cluster_choice.in_kubernetes:
        return EnvironmentFailure(f"these faults were not seen to end: {kinds}. Their leases end them; check the pods")
    if spec.hosts:
        heal = f"`{command_text('cluster', 'heal', '--hosts', spec.hosts)}`"
        return EnvironmentFailure(
            f"these faults were not seen to end: {kinds}. Their leases end them; to be sure, run {heal}"
        )
    heal = command_text("cluster", "heal", folder.path)
    return EnvironmentFailure(f"these faults may still be in force on {spec.cluster}: {kinds}. Run `{heal}`")
