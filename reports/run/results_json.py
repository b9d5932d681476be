"""The outcome of a run or a check as JSON for programs."""

from pathlib import Path
from typing import Final

import msgspec

from quorumquake.checkers.models import VISIBLE
from quorumquake.harness.core.text import escaped
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.terminal.console import as_json
from quorumquake.reports.upgrade.words import placed
from quorumquake.reports.words.model_table import boundary, sql_levels
from quorumquake.reports.words.run_facts import run_facts

_TESTED: Final = ("service", "database", "cluster", "versions", "upgrade")


def results_json(
    results: Results, file: str = "", *, run: Path | None = None, report: Path | None = None, error: str = ""
) -> str:
    """Return one line, without its end: all that ``results.json`` holds, the anomalies of all checkers in one list.

    ``file`` is the name that the user gave, by default the run folder. ``error`` says why it could not be checked.
    """
    content = msgspec.to_builtins(results)
    verdicts = content["verdicts"]
    content |= {
        "file": file or str(run or ""),
        "kind": results.kind or results.workload,
        "anomalies": placed([anomaly for verdict in verdicts for anomaly in verdict.pop("anomalies")], results),
        "counts": results.counts(),
        # Programs compare ``models`` with a list of their own, so it has newer models only if they were asked for.
        "models": {name: it for name, it in results.models.items() if name not in VISIBLE or name in results.asked},
        "all_models": results.models,
        "boundary": boundary(results.models),
        "sql_levels": sql_levels(results.models),
        "took_s": round(results.took_s, 3),
        "run": run and str(run),
        "report": report and str(report),
    }
    if run:
        facts = run_facts(RunFolder(run))
        content["tested"] = "; ".join(facts[name] for name in _TESTED if name in facts)
    if loss := results.permitted_loss():
        content["permitted_loss"] = loss
    for verdict in verdicts:
        del verdict["models"], verdict["took_s"]
    return escaped(as_json(content | ({"error": error} if error else {})))
