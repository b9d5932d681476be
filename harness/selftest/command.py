"""Finds every planted bug, which shows that the checkers can fail: ``quorumquake selftest``."""

import dataclasses
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

from quorumquake.cluster.sim.bugs.bug import Bug
from quorumquake.cluster.sim.bugs.catalogue import BUGS
from quorumquake.harness.campaigns.loop import Listed, carry_out
from quorumquake.harness.campaigns.workers import workers
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.config.output_kinds import SCENARIO
from quorumquake.harness.core.errors import ExitCode, require_names, worst_code
from quorumquake.harness.core.text import count
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.run.scenario import Scenario, write_scenario
from quorumquake.harness.shrink.simulated import shrink, simulate_and_judge
from quorumquake.reports.document.publish import publish
from quorumquake.reports.selftest.result import PlantedBugRow
from quorumquake.reports.selftest.views import selftest_document, write_table
from quorumquake.reports.terminal.console import say
from quorumquake.reports.terminal.pace import paced_say

MOST_RUNS: Final = 100


def selftest(names: Sequence[str], output_format: str | None, scenarios: Path | None, table: Path | None) -> ExitCode:
    """Look for planted bugs and print what found them.

    Args:
        names: the bugs; empty: all.
        output_format: ``json`` or ``text``.
        scenarios: the folder for the shortest run with each bug.
        table: a Markdown file, in which the rows of these bugs are replaced.

    Raises:
        UsageError: there is no such bug.
    """
    require_names("bug", names, BUGS)
    chosen = [name for name in BUGS if name in names or not names]
    for file in (scenarios / f"{name}.toml" for name in chosen if scenarios):
        SCENARIO.require_replaceable(file, "--scenarios: ")
    rows: dict[str, PlantedBugRow] = {}
    codes = []
    say_progress = paced_say()

    def on_end(position: int, found: tuple[PlantedBugRow, Scenario | None]) -> None:
        name = chosen[position]
        rows[name], scenario = found
        say_progress(f"{len(rows)} of {len(chosen)}: {rows[name].headline()}")
        if scenarios and scenario:
            scenarios.mkdir(parents=True, exist_ok=True)
            write_scenario(scenarios / f"{name}.toml", scenario)
        if table:
            write_table(table, rows, list(BUGS))

    with workers(simulated=True) as pool:
        if carry_out(Listed([partial(find, name) for name in chosen], on_end), pool):
            say(f"interrupted after {len(rows)} of {count(len(chosen), 'bug')}")
            codes.append(ExitCode.INTERRUPTED)
    ordered = [rows[name] for name in chosen if name in rows]
    document = selftest_document(ordered, worst_code([*codes, *map(_code, ordered)]))
    return publish(document, json=ordered if output_format == "json" else None)


def _code(row: PlantedBugRow) -> ExitCode:
    if not row.sound:
        return ExitCode.ANOMALY
    return ExitCode.VALID if row.anomaly else ExitCode.UNKNOWN


def _command(bug: Bug, seed: int) -> str:
    """Return the shortest command that runs the workload of a bug with a seed."""
    options = {"bug": bug.name, **bug.options, "seed": seed}
    sizes = [f" --workload-opt {name}={value}" for name, value in options.pop("workload_options", {}).items()]
    given = [f" --{name.replace('_', '-')} {value}".removesuffix(" True") for name, value in options.items()]
    return f"quorumquake run {bug.workload}{''.join([*given, *sizes])}"


def find(name: str) -> tuple[PlantedBugRow, Scenario | None]:
    """Search for a planted bug; return its row of the table, and the shrunk scenario or None if no run found it."""
    row, spec = search(name)
    if spec is None:
        return row, None
    scenario = shrink(spec, [row.anomaly])
    row.faults = [fault.kind for fault in scenario.spec.faults or ()]
    row.operations = None if scenario.spec.operations is None else len(scenario.spec.operations)
    return row, scenario


def search(name: str) -> tuple[PlantedBugRow, RunSpec | None]:
    """Run a planted bug's workload with the seeds 1, 2, 3 ... until its anomaly shows, ``MOST_RUNS`` times at most.

    Return the bug's row of the table, and the run that found the anomaly or None.
    """
    bug = BUGS[name]
    began = time.process_time()
    row = PlantedBugRow(name, bug.summary, bug.seen_in, "")
    for seed in range(1, MOST_RUNS + 1):
        spec = make_spec(bug.workload, bug=name, seed=seed, **bug.options)
        row.command = _command(bug, seed)
        found = [anomaly.name for anomaly in simulate_and_judge(spec)[0].anomalies()]
        row.runs = seed
        row.cpu_s = time.process_time() - began
        row.anomaly = next((anomaly for anomaly in found if anomaly in bug.expects), "")
        if row.anomaly:
            row.sound = not simulate_and_judge(dataclasses.replace(spec, bug=None))[0].anomalies()
            return row, spec
    return row, None
