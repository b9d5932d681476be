"""``quorumquake list``."""

from pathlib import Path
from typing import Any

from quorumquake.checkers.anomalies import ANOMALIES
from quorumquake.checkers.kinds import KINDS
from quorumquake.cluster.sim.bugs.catalogue import BUGS
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.config.options import RUN
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.verdict import code_of
from quorumquake.harness.history.run_folder import SPEC, RunFolder
from quorumquake.harness.stored.records import lost_records
from quorumquake.harness.stored.spec import spec_content
from quorumquake.nemesis.registry import NEMESES, SETS
from quorumquake.reports.campaigns.trial import verdict_of
from quorumquake.reports.index.page import find_runs
from quorumquake.reports.terminal.console import as_json, show
from quorumquake.reports.words.run_facts import label_words
from quorumquake.workloads.parts.registry import WORKLOADS, mistakes, summary


def list_(what: str, typed: dict[str, Any]) -> ExitCode:
    """List the workloads, faults, planted bugs, kinds of histories, anomalies and runs."""
    base = Path(typed.get("out", RUN["out"].default))
    tables = {
        "workloads": {name: summary(cls) for name, cls in WORKLOADS.items()},
        "nemeses": {name: nemesis.summary for name, nemesis in NEMESES.items()},
        "bugs": {name: bug.summary for name, bug in BUGS.items()} | mistakes(),
        "kinds": {name: kind.summary for name, kind in KINDS.items()},
        "anomalies": {name: entry.sentence for name, entry in ANOMALIES.items()},
        "runs": {str(path): _verdict_of(path) for path in _runs_below(base)} if what in ("runs", "all") else {},
    }
    what = "nemeses" if what == "faults" else what
    chosen = tables if what == "all" else {what: tables[what]}
    if typed.get("format") == "json":
        show(as_json(chosen))
        return ExitCode.VALID
    if "nemeses" in chosen:  # programs expect only single nemeses in the JSON
        chosen["nemeses"] |= SETS
    for title, table in chosen.items():
        if what == "all":
            show(f"{title}:")
        width = max((len(name) for name in table), default=0)
        for name, text in table.items():
            show(f"  {name:<{width}}  {text}")
            if title == "runs" and (label := label_words(spec_content(RunFolder(Path(name))))):
                show(f"    {label}")
    return ExitCode.VALID


def _runs_below(base: Path) -> list[Path]:
    """Return the run folders at any depth, and those in a workload's folder that is a link."""
    return sorted({run.path for run in find_runs(base)} | {spec.parent for spec in base.glob(f"*/[0-9]*/{SPEC}")})


def _verdict_of(run: Path) -> str:
    """Return the verdict and the anomalies of the run in this folder, as one line."""
    try:
        results = read_results(RunFolder(run))
    except UsageError as error:
        return f"unreadable: {error}"
    if results.stage != "judged":
        return "not judged"
    names = ", ".join(results.anomaly_names())
    lost = lost_records(RunFolder(run), results)
    remarks = filter(None, (results.permitted_loss(), lost and f"cannot be verified: {lost}"))
    return "; ".join([f"{verdict_of(code_of(results.valid))}{': ' + names if names else ''}", *remarks])
