"""Runs that a test suite carries out, and what it says about those that fail."""

from collections.abc import Mapping
from typing import Any, Final

from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.text import printable
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.harness.history.history import History
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import Finished
from quorumquake.harness.run.run import run as run_plan
from quorumquake.reports.document.screen import screen_text
from quorumquake.reports.run.document import run_document
from quorumquake.reports.run.story import build_story
from quorumquake.reports.statistics.overview import overview
from quorumquake.reports.terminal.console import as_json
from quorumquake.reports.words.known_matches import KnownEntry, entries_of
from quorumquake.reports.words.verdicts import leading_anomaly

SHOWN: Final = 8  # operations of an anomaly
LENGTH: Final = 300  # characters of an operation


def run_test(workload: str, options: Mapping[str, Any]) -> Finished:
    """Carry out a run; ``options`` are those of ``quorumquake run``, with underscores.

    Raises:
        UsageError: an option is wrong.
        EnvironmentFailure: the cluster does not start.
    """
    own = options.get("workload_opt", {})
    rest = {name: value for name, value in options.items() if name != "workload_opt"}
    return run_plan(plan_run(make_spec(workload, own, **rest)))


def failure_text(finished: Finished) -> str:
    """Say why a run is not valid, with the operations of the first anomaly and the report; empty if it is."""
    if finished.code == ExitCode.VALID:
        return ""
    folder = finished.folder
    seen, options = overview(finished.history), read_spec(folder).replay_options()
    story = build_story(folder, finished.results, finished.history)
    document = run_document(finished.results, seen, folder, details=True, story=story, replay_options=options)
    ops = leading_anomaly(finished.results).ops if finished.results.anomalies() and not folder.is_long else []
    lines = [_describe(finished.history, index) for index in ops[:SHOWN]]
    operations = "".join(f"  {line}\n" for line in lines)
    return f"{screen_text(document, details=True)}\n" + (
        f"\nthe operations of the first anomaly:\n{operations}" if lines else ""
    )


def known_entries(finished: Finished) -> list[KnownEntry]:
    """Return the known bugs that the option ``known`` accepts, each with the anomalies of this run that it covers."""
    return entries_of([finished.results.known])


def _describe(history: History, index: int) -> str:
    """Describe an operation: who asked for what, and what came of it."""
    asked = history.op(index)
    pair = int(history.pair[index])
    words = f"{index}: process {asked.process}, {asked.f} {as_json(asked.value)}"
    if pair < 0:
        return printable(f"{words}: no answer", LENGTH)
    answer: Op = history.op(pair)
    took = (answer.time - asked.time) / MILLISECOND
    outcome = answer.error or as_json(answer.value)
    return printable(f"{words}: {answer.type} after {took:.1f} ms, {outcome}", LENGTH)
