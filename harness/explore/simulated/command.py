"""Begins or continues a search on the simulated cluster, and prints what it has found."""

import secrets
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from quorumquake.harness.campaigns.loop import Limits, carry_out
from quorumquake.harness.campaigns.processes import processes
from quorumquake.harness.campaigns.tally import continued
from quorumquake.harness.campaigns.workers import Worker, workers
from quorumquake.harness.config.command_options import FIXED_IN_SIMULATION
from quorumquake.harness.config.options import RUN
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, worst_code
from quorumquake.harness.explore.search import Search
from quorumquake.harness.explore.simulated.draw import RunSearch
from quorumquake.harness.explore.simulated.source import SimulatedRuns
from quorumquake.harness.explore.simulated.tally import SimulatedTally
from quorumquake.harness.run.plan import plan_run, spec_of
from quorumquake.nemesis.registry import ALL
from quorumquake.reports.explore.page import with_page
from quorumquake.reports.explore.simulated import SearchSummary
from quorumquake.reports.explore.simulated_views import SEARCH_OF_TIKV, LiveSearch, simulated_document
from quorumquake.reports.terminal.console import say
from quorumquake.reports.words.verdicts import planned_faults

_USUAL_LIMITS: Final = Limits(trials=1000)


def explore(workload: str | None, typed: Mapping[str, Any], junit_file: Path | None) -> ExitCode:
    """Search simulated runs of a workload for anomalies, shrink and print the findings, and return the exit code.

    ``typed`` has the options from the command line, by name. Only a continued search may lack the workload.

    Raises:
        UsageError: a name or a value is wrong.
        EnvironmentFailure: the scheduler does not answer.
    """
    with Search(typed, junit_file) as search:
        if search.folder:
            tally = continued(search.folder, SimulatedTally, FIXED_IN_SIMULATION, typed, workload)
        else:
            given = {name: value for name, value in typed.items() if name in FIXED_IN_SIMULATION}
            seed = typed.get("seed", secrets.randbits(32))
            tally = SimulatedTally(seed, workload, given, summary=SearchSummary("", seed))
        runs, summary = _checked_search(tally, {"out": typed["out"]} if "out" in typed else {}), tally.summary
        pool = search.enter_context(workers(search.options.scheduler, simulated=True))
        # The findings have a process of their own, because their folders belong on this machine.
        reporter = Worker(search.enter_context(processes(simulated=True)))
        try:
            tally.locate(search.create_folder(tally.seed))
        except EnvironmentFailure as error:  # a search without findings needs no folder
            say(f"{error}; --resume cannot continue this search")

        def search_and_shrink() -> bool:
            with LiveSearch(summary) as live:
                source = SimulatedRuns(runs, tally, search.folder, reporter, live.tick)
                is_stopped = carry_out(source, pool, search.limits(_USUAL_LIMITS))
            return is_stopped or source.shrink(pool)

        faults = planned_faults(runs.base.nemesis, details=search.options.details)
        say(f"exploring {summary.workload} on {summary.cluster_words}, seed {tally.seed}, {faults}")
        say(f"to search a real TiKV: {SEARCH_OF_TIKV} --version TAG")
        summary.interrupted = search.carry_out(search_and_shrink)
    if summary.interrupted:
        say("interrupted")
    tally.note_missed()
    document = simulated_document(summary, worst_code([*search.stops, tally.code]))
    return search.publish(with_page(document, summary.folder) if search.folder else document, summary)


def _checked_search(tally: SimulatedTally, out: Mapping[str, str]) -> RunSearch:
    """Return the ``RunSearch`` of a tally. A mistake in the options raises a UsageError now, not in every run."""
    given = tally.given
    base = spec_of(tally.workload or "", {"nemesis": (ALL,), **given, "seed": tally.seed, **out}, {})
    plan_run(base)
    tally.summary.workload = base.workload
    fixed = {RUN[name].field for name in given} | {f"option.{name}" for name in given.get("workload-opt", {})}
    return RunSearch(base, frozenset(fixed), tally.states, tally.parents)
