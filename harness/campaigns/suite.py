"""A suite: named trials with the limits that judge them. ``run_suite`` gives each suite the same options and outputs.

To make a command from existing parts, list them in a ``Suite``. To judge trials in a new way, write a ``Part``.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from quorumquake.harness.campaigns.announcements import (
    announce_left_out,
    announce_notes,
    announce_skipped_faults,
    skipped_faults,
)
from quorumquake.harness.campaigns.parts import Budget, Part
from quorumquake.harness.campaigns.suite_runner import SuiteRunner
from quorumquake.harness.campaigns.trial import RunTrial, Trial
from quorumquake.harness.config.command_options import DetailedOutput, output_of
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode
from quorumquake.harness.run.announcement import announce_broken_limits
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.plan import Plan, plan_run
from quorumquake.harness.system.probes import shared_probes
from quorumquake.harness.system.slot import Slot
from quorumquake.nemesis.schedule import Schedule
from quorumquake.reports.campaigns.suite import SuiteResult, suite_document
from quorumquake.reports.document.model import Document
from quorumquake.reports.document.publish import publish
from quorumquake.reports.terminal.console import as_json, say, show
lazy from quorumquake.harness.campaigns.jobs import slots_for_runs


class Outputs(NamedTuple):
    """How the user wants the result: on the screen, and in which files."""

    screen: DetailedOutput
    junit: Path | None = None
    markdown: Path | None = None

    def publish(self, document: Document, json: object, page: Path | None = None) -> ExitCode:
        """Print the document or ``json``, write the files, and return the exit code."""
        chosen = json if self.screen.format == "json" else None
        details = self.screen.details
        return publish(document, json=chosen, details=details, junit=self.junit, markdown=self.markdown, page=page)


@dataclass(kw_only=True)
class Suite:
    """The parts that one command carries out. A subclass stores or shows the result in its own way.

    Attributes:
        tested: its workloads, its cluster and its releases, in words.
        plans: the plans of some of its runs. The suite prints their notes and the faults that they lack.
        budget: the time after which no further repetition begins.
        attempts: how often a trial may run; see ``Part.tries_again``.
        keeps_data_once: whether only the first run that fails keeps the data of its servers.
        index: the folder with all its runs, if their common parent is another one.
    """

    tested: str
    parts: Sequence[Part]
    plans: Sequence[Plan] = ()
    budget: Budget = field(default_factory=Budget)
    attempts: int = 1
    keeps_data_once: bool = False
    index: Path | None = None

    def open(self) -> None:
        """Create the folders and files that must exist before the first trial. Raises EnvironmentFailure."""
        for part in self.parts:
            part.open()

    def show_plan(self, output_format: str) -> ExitCode:
        """Print what a dry run shows, and return its exit code."""
        return _show_schedules(self.parts, output_format)

    def publish(self, result: SuiteResult, outputs: Outputs) -> ExitCode:
        """Print the result, write its files, and return the exit code."""
        return outputs.publish(suite_document(result), result.entries())


def run_suite(
    plan: Callable[[], Suite],
    typed: Mapping[str, Any],
    junit: Path | None = None,
    markdown: Path | None = None,
    *,
    dry_run: bool = False,
) -> ExitCode:
    """Carry out a suite, publish its result, and return the exit code of the worst outcome.

    Args:
        plan: makes the suite. It writes nothing, and needs no Docker engine in a dry run.
        typed: the options of the command. This function reads ``jobs``, ``format`` and ``details``.
        junit: where to write the result as JUnit XML.
        markdown: where to write its summary as Markdown.
        dry_run: whether to print only the faults of each run.

    Raises:
        UsageError: ``plan`` refuses an option, or ``--jobs`` is given for runs that share a cluster.
    """
    outputs = Outputs(output_of(typed), junit, markdown)
    with without_engine(say) if dry_run else nullcontext(), shared_probes():
        suite = plan()
        slots = _slots(suite.parts, typed.get("jobs"))
        _announce(suite, has_jobs=typed.get("jobs") is not None)
        if dry_run:
            return suite.show_plan(outputs.screen.format)
    suite.open()
    runner = SuiteRunner(suite.parts, slots, suite.attempts, keeps_data_once=suite.keeps_data_once)
    outcomes = runner.run(suite.budget, details=outputs.screen.details)
    limits = [limit for part in suite.parts for limit in part.limit_outcomes(outcomes)]
    announce_broken_limits(limit for outcome in outcomes.values() for limit in outcome.broken_limits)
    return suite.publish(SuiteResult(outcomes, suite.tested, limits, suite.index, skipped_faults(suite.plans)), outputs)


def _slots(parts: Sequence[Part], jobs: int | None) -> tuple[Slot, ...]:
    trials = (trial for part in parts for trial in part.all_trials().values() if part.shares_machine(trial))
    specs = [trial.spec for trial in trials if isinstance(trial, RunTrial)]
    return slots_for_runs(specs, jobs) if specs and jobs is not None else ()


def _announce(suite: Suite, *, has_jobs: bool) -> None:
    for part in suite.parts:
        part.announce()
        if has_jobs and part.why_alone:
            say(part.why_alone)
    announce_notes([plan.cluster for plan in suite.plans], [plan.spec for plan in suite.plans])
    announce_skipped_faults(suite.plans)


def _show_schedules(parts: Sequence[Part], output_format: str) -> ExitCode:
    """Print the fault schedule of each trial. If this machine cannot run one of them, say why, and go on."""
    code = ExitCode.VALID
    schedules: dict[str, Schedule | None] = {}
    for name, trial in (named for part in parts for named in part.all_trials().items()):
        try:
            schedules[name] = _schedule_of(name, trial)
        except EnvironmentFailure as failure:
            say(f"{name} cannot run here: {failure}")
            code = ExitCode.ENVIRONMENT
    if output_format == "json":
        show(as_json([{"name": name, "schedule": schedule} for name, schedule in schedules.items()]))
    else:
        for name, schedule in schedules.items():
            show(f"# {name}\n{'no schedule' if schedule is None else schedule.describe() or 'no faults'}")
    return code


def _schedule_of(name: str, trial: Trial) -> Schedule | None:
    if not isinstance(trial, RunTrial):
        return None
    plan = plan_run(trial.spec)
    announce_left_out(plan, name)
    return plan.schedule
