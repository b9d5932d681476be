"""A trial is a run, or another test of a cluster. Every trial, even a failed one, returns an outcome."""

from abc import ABC, abstractmethod
from collections import Counter
from dataclasses import dataclass
from typing import Final

import msgspec

from quorumquake.checkers.evidence import merge
from quorumquake.checkers.run.coverage import Coverage
from quorumquake.checkers.run.outline import compared_reads
from quorumquake.checkers.run.stats import Stats
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.check.findings import failure_finding, findings_of, only_falls_short, reported_findings
from quorumquake.harness.check.pace import pace_of, timing_in
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import ExitCode, UsageError, describe
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.op import WORKLOAD_ERROR
from quorumquake.harness.core.verdict import code_of
from quorumquake.harness.history.columns import INFO_CODE, INVOKE_CODE
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.live import simulate_run
from quorumquake.harness.run.plan import Plan, plan_run
from quorumquake.harness.run.run import Finished, run
from quorumquake.harness.run.stored import judge
from quorumquake.harness.system import machine_clock
from quorumquake.harness.system.cut_off import CutOff, current_cut_off
from quorumquake.reports.campaigns.trial import Effort, RunOutcome
from quorumquake.reports.run.warnings import warnings_of
from quorumquake.reports.statistics.measures import harness_limit, measure, measure_writes
from quorumquake.reports.statistics.overview import overview
from quorumquake.reports.words.faults import has_tabled_outage
from quorumquake.reports.words.release_bugs import builds_of, named_bugs_line
from quorumquake.reports.words.run_facts import planted_bug, run_facts
from quorumquake.reports.words.verdicts import first_finding, headline, incident_summary, incident_words, summary

CUT_OFF: Final = "The run was cut off"
INTERRUPTED_OUTCOME: Final = RunOutcome(
    ExitCode.INTERRUPTED, "", "The run did not end", "The run was interrupted before its end."
)


class Trial(ABC):
    """One attempt to break a promise. It is picklable, so any worker can call it."""

    def __call__(self) -> RunOutcome:
        """Carry out the trial. An error or an interruption becomes the outcome, and is not raised."""
        begun = machine_clock.monotonic()
        try:
            outcome = self.carry_out()
        except KeyboardInterrupt:
            return INTERRUPTED_OUTCOME
        except Exception as error:  # noqa: BLE001 (the other trials go on)
            return self.failed(error)
        return msgspec.structs.replace(outcome, took_s=outcome.took_s or machine_clock.monotonic() - begun)

    @abstractmethod
    def carry_out(self) -> RunOutcome:
        """Carry out the trial. Unlike ``__call__``, this method may raise any error."""

    def failed(self, error: Exception) -> RunOutcome:
        """Return the outcome after an error."""
        return failed_outcome(error)


def failed_outcome(error: Exception, heading: str = "The run did not begin") -> RunOutcome:
    """Return the outcome of a trial that has no verdict because of ``error``."""
    text, code = describe(error)
    return RunOutcome(code, "", heading, text, findings=[failure_finding(text)])


@dataclass(frozen=True)
class RunTrial(Trial):
    """A run with a folder and a report."""

    spec: RunSpec

    def run(self, plan: Plan) -> Finished:
        """Record, check and report the run, without showing its progress."""
        return run(plan)

    def carry_out(self) -> RunOutcome:
        """Carry out the run, and sum it up."""
        finished = self.run(msgspec.structs.replace(plan_run(self.spec), needs_report=_needs_report))
        if finished.code == ExitCode.INTERRUPTED:
            return msgspec.structs.replace(INTERRUPTED_OUTCOME, folder=str(finished.folder.path))
        results = finished.results
        seen = overview(finished.history, self.spec.concurrency)
        pace = pace_of(self.spec)
        timing = timing_in(finished.history, pace)
        measures, bases = measure(seen, timing, compared_reads(finished.history, self.spec.zones, results, pace))
        facts = {} if self.spec.simulated else run_facts(finished.folder)
        versions = facts.get("database") or facts.get("versions", "")
        text = "" if results.valid is False and results.stopped_early else finished.failure
        if not text and results.anomalies():
            incidents = incident_summary(results) if incident_words(results) else ""
            text = f"{incidents} {first_finding(results)}".lstrip()
        return RunOutcome(
            code=finished.code,
            folder=str(finished.folder.path),
            headline=headline(results),
            summary=text or summary(results, seen, names_faults=False),
            anomalies=results.anomaly_names(),
            faults=dict(Counter(fault.kind for fault in seen.causes if fault.verified)),
            measures=measures | results.measures() | measure_writes(results),
            bases=bases,
            harness_limit=harness_limit(self.spec, timing),
            known=results.known,
            assumed=results.assumptions(),
            permitted_loss=results.permitted_loss() if results.valid is True else "",
            reach=results.reach,
            left_out=results.left_out,
            info_errors=_info_errors(finished),
            findings=findings_of(results),
            reported=reported_findings(results) or msgspec.UNSET,
            warnings=list(warnings_of(results)) or msgspec.UNSET,
            effort=Effort(
                seen.ok,
                seen.served_share,
                versions,
                named_bugs_line(builds_of(finished.folder)),
                has_tabled_outage(results),
            ),
            crowding=results.crowding,
            planted=planted_bug(self.spec.bug, self.spec.workload_options) or msgspec.UNSET,
        )


@dataclass(frozen=True)
class TimedTrial(Trial):
    """A trial that stops at a moment of the monotonic clock, as after Ctrl-C. Its headline is then ``CUT_OFF``.

    An anomaly that it has found until then still counts.
    """

    trial: Trial
    ends_at: float

    def carry_out(self) -> RunOutcome:
        """Carry out the trial until that moment."""
        with CutOff(self.ends_at - machine_clock.monotonic()).in_force() as cut_off:
            outcome = self.trial()
        if cut_off.has_cut and outcome.code != ExitCode.ANOMALY:
            return msgspec.structs.replace(outcome, code=ExitCode.INTERRUPTED, headline=CUT_OFF)
        return outcome


def _needs_report(results: Results, history: History) -> bool:
    """Return False for a run that was cut off and found nothing: its time is over, and a report takes long."""
    del history
    return not current_cut_off().has_cut or bool(results.anomalies())


def _info_errors(finished: Finished) -> dict[str, int]:
    if finished.folder.is_long:
        return finished.results.details_of(Stats.name)["errors"]["info"]
    return dict(Counter(str(op.error_word) for op in finished.history.ops(INFO_CODE) if op.is_regular and op.error))


@dataclass(frozen=True)
class SimulatedTrial(Trial):
    """A simulated run that leaves no folder. It has at most one finding, and none if it only tested too little.

    Its measures are the numbers of ``operations`` and of ``unknown`` outcomes.
    """

    spec: RunSpec

    def carry_out(self) -> RunOutcome:
        """Simulate and judge the run."""
        plan = plan_run(self.spec)
        history = simulate_run(plan)
        results = judge(history, self.spec)
        # One run may prove little, because its faults last long. The search as a whole has enough operations.
        verdicts = [verdict for verdict in results.verdicts if verdict.checker != Coverage.name]
        valid = merge(verdicts)
        findings = [] if only_falls_short(verdicts, results.asked) else findings_of(results)[:1]
        if valid is not False and (mistake := _mistake_in(history)):
            raise UsageError(mistake)
        client_types = history.type[history.process >= 0]
        counts = {"operations": client_types == INVOKE_CODE, "unknown": client_types == INFO_CODE}
        return RunOutcome(
            code_of(valid),
            folder="",
            headline="",
            summary=_summary_of(results, findings[0]) if findings else "",
            faults=dict(Counter(fault.kind for fault in faults_of(history) if fault.verified)),
            measures={name: int(mask.sum()) for name, mask in counts.items()},
            findings=findings,
            states=dict(facilities_of(plan.cluster).reached),
        )

    def failed(self, error: Exception) -> RunOutcome:
        """Name the finding after the exception, which is a bug of the harness or of the workload."""
        outcome = failed_outcome(error)
        outcome.findings = [Finding(type(error).__name__, "", outcome.summary)]
        return outcome


def _summary_of(results: Results, finding: Finding) -> str:
    return first_finding(results) if results.valid is False and results.anomalies() else finding.summary


def _mistake_in(history: History) -> str:
    """Return the first error in the code of the workload itself; empty if there is none."""
    errors = (op.error for op in history.ops(INFO_CODE) if op.error_word == WORKLOAD_ERROR)
    return next((str(error[-1]) for error in errors if isinstance(error, list)), "")
