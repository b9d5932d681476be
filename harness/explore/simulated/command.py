"""Begins or continues a search on the simulated cluster, and prints what it has found."""

import contextlib
import math
import secrets
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from quorumquake.harness.campaigns.batch import run_trials
from quorumquake.harness.campaigns.loop import Limits, carry_out
from quorumquake.harness.campaigns.processes import processes
from quorumquake.harness.campaigns.tally import continued, reserved
from quorumquake.harness.campaigns.trial import RunTrial
from quorumquake.harness.campaigns.workers import workers
from quorumquake.harness.config.command_options import EXPLORE, FIXED_IN_SIMULATION, ExploreOptions
from quorumquake.harness.config.given_options import fields_of
from quorumquake.harness.config.options import RUN
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, describe, worst_code
from quorumquake.harness.explore.folder import new_folder
from quorumquake.harness.explore.simulated.draw import RunSearch
from quorumquake.harness.explore.simulated.source import SimulatedRuns
from quorumquake.harness.explore.simulated.tally import SimulatedTally
from quorumquake.harness.run.plan import plan_run, spec_of
from quorumquake.harness.stored.searches import followed
from quorumquake.nemesis.registry import ALL
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.document.publish import publish
from quorumquake.reports.explore.page import with_page
from quorumquake.reports.explore.simulated import SearchSummary
from quorumquake.reports.explore.simulated_views import SEARCH_OF_TIKV, LiveSearch, simulated_document
from quorumquake.reports.terminal.console import say
from quorumquake.reports.words.verdicts import planned_faults

_RUNS: Final = 1000  # if neither --runs nor --time-limit nor --until-found limits the search


def explore(workload: str | None, typed: Mapping[str, Any], junit_file: Path | None) -> ExitCode:
    """Search simulated runs of a workload for anomalies, shrink and print the findings, and return the exit code.

    ``typed`` has the options from the command line, by name. Only a continued search may lack the workload.

    Raises:
        UsageError: a name or a value is wrong.
        EnvironmentFailure: the scheduler does not answer.
    """
    options = ExploreOptions(**fields_of(EXPLORE, typed))
    folder = followed(options.resume) if options.resume else None
    out = {"out": typed["out"]} if "out" in typed else {}
    with contextlib.ExitStack() as stack:
        if folder:
            stack.enter_context(reserved(folder))
            tally = continued(folder, SimulatedTally, FIXED_IN_SIMULATION, typed, workload)
        else:
            given = {name: value for name, value in typed.items() if name in FIXED_IN_SIMULATION}
            seed = typed.get("seed", secrets.randbits(32))
            tally = SimulatedTally(seed, workload, given, summary=SearchSummary("", seed))
        search = _checked_search(tally, out)
        pool = stack.enter_context(workers(options.scheduler, simulated=True))
        # The findings have a process of their own, because their folders belong on this machine.
        reporter = stack.enter_context(processes(simulated=True))
        if folder is None and (folder := _folder_if_possible(tally.seed, out)):
            stack.enter_context(reserved(folder))
        if folder:
            tally.locate(folder)

        def report(trial: RunTrial) -> RunOutcome:
            return run_trials({"": trial}, reporter, lambda *_: None)[""]

        base = search.base
        faults = planned_faults(base.nemesis, details=options.details)
        say(f"exploring {base.workload} on {tally.summary.cluster_words}, seed {base.seed}, {faults}")
        say(f"to search a real TiKV: {SEARCH_OF_TIKV} --version TAG")
        codes = []
        try:
            with LiveSearch(tally.summary) as live:
                source = SimulatedRuns(search, tally, folder, report, live.tick)
                is_stopped = carry_out(source, pool, _limits_of(options))
            tally.summary.interrupted = is_stopped or source.shrink(pool)
        except EnvironmentFailure as error:
            say(describe(error)[0])
            codes.append(ExitCode.ENVIRONMENT)
    if tally.summary.interrupted:
        say("interrupted")
        codes.append(ExitCode.INTERRUPTED)
    tally.note_missed()
    code = worst_code([*codes, tally.code])
    document = simulated_document(tally.summary, code)
    if folder:
        document = with_page(document, tally.summary.folder)
    json = tally.summary if options.format == "json" else None
    return publish(document, json=json, details=options.details, junit=junit_file)


def _checked_search(tally: SimulatedTally, out: Mapping[str, str]) -> RunSearch:
    """Return the ``RunSearch`` of a tally. A mistake in the options raises a UsageError now, not in every run."""
    given = tally.given
    base = spec_of(tally.workload or "", {"nemesis": (ALL,), **given, "seed": tally.seed, **out}, {})
    plan_run(base)
    tally.summary.workload = base.workload
    fixed = {RUN[name].field for name in given} | {f"option.{name}" for name in given.get("workload-opt", {})}
    return RunSearch(base, frozenset(fixed), tally.states, tally.parents)


def _folder_if_possible(seed: int, out: Mapping[str, str]) -> Path | None:
    """Create the folder of the search. A search without findings needs none, so it also works in a read-only place."""
    try:
        return new_folder(seed, out)
    except EnvironmentFailure as error:
        say(f"{error}; --resume cannot continue this search")
        return None


def _limits_of(options: ExploreOptions) -> Limits:
    usual_runs = math.inf if options.time_limit_s or options.until_found else _RUNS
    return Limits(options.runs or usual_runs, options.time_limit_s or math.inf, options.until_found)
