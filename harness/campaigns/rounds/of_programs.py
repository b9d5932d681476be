"""Carries out a round that runs the programs of ``fuzz``. They make calls that no workload makes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from quorumquake.checkers.run.server_exits import CRASH
from quorumquake.harness.campaigns.fuzz.command import run_fuzz, write_result
from quorumquake.harness.campaigns.rounds.findings import failure_symptom
from quorumquake.harness.campaigns.rounds.tally import Symptom
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.known import KnownAnomaly, without_numbers
from quorumquake.reports.fuzz import FuzzResult

# The search judges a release of TiKV. Each round would meet the same mistakes of client-go (docs/findings.md), and
# they cannot hide anything in another program.
_DEFAULTS: Final = {"client-anomalies": "ignore", "without": ("open-reverse-scan",)}


def fuzz_for_round(options: Mapping[str, Any], accepted: Sequence[KnownAnomaly]) -> FuzzResult:
    """Search for programs on a new cluster. Paths in the result are relative to its folder, because that will move."""
    result = run_fuzz(None, {**_DEFAULTS, **options}, accepted)
    folder = Path(result.folder)
    result.folder = "."
    for finding in result.findings:
        finding.folder = Path(finding.folder).name
    write_result(folder, result)
    return result


def symptoms_of_programs(result: FuzzResult) -> list[Symptom]:
    """Return why a search for programs is not valid; nothing if it is valid, or was interrupted without an anomaly."""
    if result.exit_code in (ExitCode.VALID, ExitCode.INTERRUPTED):
        return []
    if result.exit_code == ExitCode.ENVIRONMENT:
        return [failure_symptom(result.failure)]
    options = tuple(result.cluster_options)
    symptoms = [
        Symptom(each.anomaly, each.signature, each.violation.explanation, f"{each.folder}/program.json", options)
        for each in result.findings
        if each.exit_code == result.exit_code
    ]
    if result.exit_code == ExitCode.ANOMALY and not any(each.name == CRASH for each in symptoms):
        symptoms += [Symptom(CRASH, without_numbers(crash), crash) for crash in result.crashes]
    return symptoms or [Symptom("unknown", result.headline, result.headline)]
