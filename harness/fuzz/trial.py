"""Programs of ``fuzz`` as a trial of another campaign."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from msgspec import UNSET

from quorumquake.cluster.tikv.settings.values import value_at
from quorumquake.cluster.tikv.setup.layout import MAX_REPLICAS
from quorumquake.harness.campaigns.trial import Trial
from quorumquake.harness.check.findings import failure_finding
from quorumquake.harness.config.given_options import read_settings
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode
from quorumquake.harness.core.finding import UNKNOWN, Finding
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.fuzz.command import run_fuzz
from quorumquake.harness.fuzz.session import MissingCallError
from quorumquake.harness.fuzz.tally import write_result
from quorumquake.harness.system import machine_clock
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.fuzz.result import FuzzResult
from quorumquake.reports.fuzz.views import programs_words


@dataclass(frozen=True)
class ProgramTrial(Trial):
    """Repeats the program in ``file`` on a cluster, or searches for programs if ``file`` is None.

    Attributes:
        options: the options of ``quorumquake fuzz``, by name.
        accepted: the entries of ``--known``, whose file another machine may lack.
        will_move: whether the trial is a round of ``explore``, which moves the folder. The files then name each other
            by relative paths, and the trial keeps near its time limit.
        left_s: the time until ``explore`` must end.
        saved_s: the time that ``explore`` has left for shrinking.
    """

    file: Path | None
    options: Mapping[str, Any]
    accepted: Sequence[KnownAnomaly] = ()
    will_move: bool = False
    left_s: float = math.inf
    saved_s: float = 0.0

    def carry_out(self) -> RunOutcome:
        """Start the cluster, run the programs, and write their folder."""
        deadline = machine_clock.monotonic() + self.left_s
        try:
            result = run_fuzz(
                self.file, self.options, self.accepted, is_round=self.will_move, deadline=deadline, saved_s=self.saved_s
            )
        except MissingCallError as error:  # the user did not choose the program
            raise EnvironmentFailure(str(error)) from None
        outcome = outcome_of_programs(result)
        if self.will_move:
            result.locate(Path())
            write_result(Path(outcome.folder), result)
        return outcome


def with_enough_stores(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options with a store for each replica that the user asks for; single requests otherwise get one.

    Raises:
        UsageError: the file of ``--pd-config`` is wrong.
    """
    if "kv" in options or options.get("topology"):
        return dict(options)
    in_file = value_at(read_settings(options["pd-config"]), MAX_REPLICAS) if options.get("pd-config") else None
    replicas = options.get("replicas") or in_file
    return {**options, "kv": replicas} if isinstance(replicas, int) and replicas > 1 else dict(options)


def outcome_of_programs(result: FuzzResult) -> RunOutcome:
    """Return the outcome of ``fuzz``, with the findings that cause its exit code."""
    code = ExitCode(result.exit_code)
    listed = result.listed()
    findings = [entry.finding for entry in listed if entry.code == code != ExitCode.VALID]
    if code == ExitCode.ENVIRONMENT:
        findings = [failure_finding(result.failure)]
    elif not findings and code not in (ExitCode.VALID, ExitCode.INTERRUPTED):
        findings = [Finding(UNKNOWN, result.headline, result.headline)]
    findings += [entry.finding for entry in listed if entry.finding.only_reported]
    summary = " ".join(entry.finding.summary for entry in listed) or f"Programs: {programs_words(result)}."
    anomalies = [entry.finding.name for entry in listed]
    return RunOutcome(
        code,
        result.folder,
        result.headline,
        summary,
        anomalies,
        faults={kind: times for kind, times in result.faults.items() if times},
        took_s=result.took_s,
        known=result.known,
        findings=findings,
        crowding=result.crowding or UNSET,
        only_fell_short=result.only_fell_short or UNSET,
    )
