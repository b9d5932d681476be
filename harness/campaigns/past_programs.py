"""The part of ``quorumquake past-bugs`` that reproduces bugs by programs of ``fuzz``."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec

from quorumquake.harness.campaigns.batch import INTERRUPTED_OUTCOME, failed_outcome
from quorumquake.harness.campaigns.fuzz.command import TRACES, MissingCallError, run_fuzz
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode
from quorumquake.harness.core.steps import Trace
from quorumquake.reports.fuzz import FuzzResult
from quorumquake.reports.many_runs import RunOutcome


def run_programs(
    files: Mapping[str, Path], options: Mapping[str, Any], earlier: Mapping[str, RunOutcome]
) -> dict[str, RunOutcome]:
    """Repeat each fuzz program on a new cluster, and return the ``earlier`` outcomes and the new ones, by name.

    No program begins after an interruption, also of an earlier run.

    Raises:
        UsageError: an option is wrong.
    """
    outcomes = dict(earlier)
    for name, file in files.items():
        is_interrupted = any(each.code == ExitCode.INTERRUPTED for each in outcomes.values())
        try:
            outcomes[name] = INTERRUPTED_OUTCOME if is_interrupted else outcome_of_program(run_fuzz(file, options))
        except KeyboardInterrupt:
            outcomes[name] = INTERRUPTED_OUTCOME
        except (EnvironmentFailure, MissingCallError) as error:
            outcomes[name] = failed_outcome(EnvironmentFailure(str(error)))  # an old TiKV is no usage error here
    return outcomes


def outcome_of_program(result: FuzzResult) -> RunOutcome:
    """Return the outcome of a repeated program. It is valid only if all steps took place in one of the repetitions."""
    reasons = [*result.crashes, *(each.violation.explanation for each in result.findings)]
    summary = " ".join(reasons) or f"Programs: {result.facts()['programs']}."
    anomalies = [each.anomaly for each in result.findings]
    outcome = RunOutcome(ExitCode(result.exit_code), result.folder, result.headline, summary, anomalies)
    outcome.took_s = result.took_s
    if outcome.code == ExitCode.VALID:
        traces = msgspec.json.Decoder(Trace).decode_lines((Path(result.folder) / TRACES).read_bytes())
        if not any(map(_took_place, traces)):
            outcome.code = ExitCode.UNKNOWN
            outcome.headline = "Unknown: the sequence did not take place"
            outcome.summary = f"A step failed in each repetition; see {TRACES}."
    return outcome


def _took_place(trace: Trace) -> bool:
    """Whether each step succeeded, or was refused because its key exists, as a sound store refuses an insert."""
    return all(each.status == "ok" or each.error.startswith("already exists") for each in trace.outcomes)
