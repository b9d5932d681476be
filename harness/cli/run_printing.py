"""What a command prints before, during and after one run."""

from contextlib import closing
from functools import cache, partial
from pathlib import Path

from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.campaigns.announcements import announce_left_out, announce_notes, announce_skipped_faults
from quorumquake.harness.check.memory_estimate import forecast
from quorumquake.harness.cli.run_checks import document_of_run
from quorumquake.harness.config.command_options import DetailedOutput
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import worst_code
from quorumquake.harness.core.text import count
from quorumquake.harness.run.clusters import settings_of
from quorumquake.harness.run.plan import Plan, unused_modes, used_client
from quorumquake.harness.run.run import Finished
from quorumquake.harness.run.run import run as run_plan
from quorumquake.harness.run.scenario import scenario_of, write_scenario
from quorumquake.reports.document.lists import first_names_text
from quorumquake.reports.document.publish import write_files
from quorumquake.reports.document.screen import screen_text
from quorumquake.reports.run.results_json import results_json
from quorumquake.reports.terminal.console import as_json, say, show
from quorumquake.reports.terminal.progress import LiveLine
from quorumquake.reports.words.verdicts import planned_faults, tested_cluster
from quorumquake.workloads.parts.registry import judges_only_timestamps, traits_of


def print_plan(plan: Plan, command: str, output_format: str | None, save_scenario: Path | None) -> None:
    """Print the fault schedule of a dry run below the ``command`` that would run it, and save its scenario if asked."""
    _announce_plan(plan)
    if save_scenario:
        write_scenario(save_scenario, scenario_of(plan.spec, plan.schedule))
    show(
        as_json(plan.schedule) if output_format == "json" else f"# {command}\n{plan.schedule.describe() or 'no faults'}"
    )


def _announce_plan(plan: Plan) -> None:
    announce_skipped_faults([plan])
    announce_left_out(plan)
    for note in plan.notes:
        say(note)
    announce_notes([plan.cluster], [plan.spec])
    if settings := settings_of(plan.spec):
        say(f"settings of TiKV: {', '.join(settings)}")
    announce_load(plan.spec)


def announce_load(spec: RunSpec) -> None:
    """Print the load that ``--rate auto`` has chosen, and a warning if the check will need much memory."""
    if spec.has_auto_rate:
        say(
            f"--rate auto: {count(spec.concurrency, 'client')} without pauses, up to {spec.rate:,g} operations a second"
        )
    if sentence := forecast(spec):
        say(sentence)


def run_and_print(
    plan: Plan, output: DetailedOutput, junit: Path | None = None, markdown: Path | None = None
) -> Finished:
    """Announce a run, carry it out with a progress line, and print its outcome as text or JSON."""
    spec = plan.spec
    faults = planned_faults(spec.nemesis, details=output.details)
    if plan.schedule.drill:
        faults = f"a drill of {count(len(plan.schedule.drill.rows), 'failure')}"
    if spec.has_ordered_faults:
        faults = "faults by your orders"
    if kubernetes := facilities_of(plan.cluster).kubernetes:
        say(kubernetes.whereabouts())
    say(f"testing {spec.workload}{tested_cluster(spec.cluster)}{used_client(spec)}, seed {spec.seed}, {faults}")
    _announce_plan(plan)
    if judges_only_timestamps(plan.workload):
        name = type(plan.workload).__name__
        say(f"{name} has neither `kind` nor `checkers`: only the timestamps of its transactions are checked")
    with closing(LiveLine(spec.time_limit_ns, details=output.details)) as line:
        finished = run_plan(plan, line)
    if finished.failure:
        say(finished.failure)
    modes = unused_modes(spec) if traits_of(plan.workload).has_transactions else ""
    untested = [first_names_text(list(plan.skipped_faults), after=": not available here"), modes]
    results, folder = finished.results, finished.folder
    outcome = partial(
        document_of_run, results, finished.history, folder, spec, details=output.details, untested=untested
    )
    document = cache(outcome)  # JSON alone needs none
    if output.format == "json":
        show(results_json(results, run=folder.path, report=folder.report if folder.report.exists() else None))
    else:
        show(screen_text(document(), details=output.details))
    if modes and results.valid is True and (output.details or output.format == "json"):
        say(modes)
    if junit or markdown:
        finished.code = worst_code([finished.code, write_files(document(), junit=junit, markdown=markdown)])
    return finished
