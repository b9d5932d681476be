"""Confirms that a benchmark's history has the verdict that it should have. Otherwise its figures mean nothing."""

import math
import sys
from collections.abc import Sequence
from pathlib import Path

from quorumquake.harness.records.results import Results


def confirm(file: Path, *, valid: bool = True, models: Sequence[str] = (), deadline: float = math.inf) -> Results:
    """Judge a history as `quorumquake check` does. Exit with an error if the verdict differs or a check is left out.

    Call it in the measured process, after the measurement: a new process inherits the peak memory of its parent.
    """
    from quorumquake.harness.check.files import judge_file  # noqa: PLC0415 (its import must not count in a measurement)

    results, _ = judge_file(file, models=models, deadline=deadline)
    require(results, file.name, valid=valid)
    return results


def require(results: Results, name: str, *, valid: bool = True) -> None:
    """Exit with an error unless these results of the history ``name`` have this verdict and no warnings."""
    if results.valid is not valid or results.warnings:
        reasons = [anomaly.explanation for anomaly in results.anomalies()[:1]]
        reasons += [verdict.note for verdict in results.verdicts if verdict.note] + results.warnings
        sys.exit(f"{name} must have valid={valid} and no warnings, but the check says valid={results.valid}: {reasons}")
