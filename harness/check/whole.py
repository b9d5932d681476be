"""Judges a run with epochs: each epoch, the old data, and what only the whole run can show."""

from __future__ import annotations

import contextlib
from collections import defaultdict
from collections.abc import Callable
from typing import Final, cast

from quorumquake.checkers.evidence import FoundAnomalies, run_checks
from quorumquake.checkers.known import accept
from quorumquake.checkers.old_data import NAME, LastState, OldEpoch
from quorumquake.checkers.outline import Outline
from quorumquake.checkers.server_exits import ServerExits
from quorumquake.checkers.stats import Stats
from quorumquake.cluster.sql.claims import READ_UNCOMMITTED, level_claim
from quorumquake.harness.check.case import coverage_of
from quorumquake.harness.check.claims import claim_of
from quorumquake.harness.check.files import Report, ignore, names_of
from quorumquake.harness.check.merge import Merger
from quorumquake.harness.check.parts import EpochCheck, Judged, load_common, long_history
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import AGAIN, FAIL, INFO, OK, READ
from quorumquake.harness.core.text import count, length
from quorumquake.harness.core.verdict import Results, Verdict
from quorumquake.harness.features.epochs.rereads import read_state
from quorumquake.harness.features.reach import read_reach
from quorumquake.harness.history.epoch_folder import EpochFolder, common_history, epochs_of, joint_sha256
from quorumquake.harness.history.faults import faults_of, with_faults
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder, read_regular
from quorumquake.harness.history.server_exits import read_exits
from quorumquake.harness.history.source import Source
from quorumquake.harness.judge_depth import depth_warnings, value_checkers
from quorumquake.reports.epoch_words import EPOCHS
from quorumquake.workloads.parts.epochs import InEpochs
from quorumquake.workloads.parts.registry import make_workload

SLOWED: Final = "slowed.json"  # beside the epochs: for how many ns the load was slowed down
_NAMED: Final = 5  # epochs in a sentence

OnEpoch = Callable[[EpochFolder, Judged], None]


def judge_epochs(
    folder: RunFolder,
    check: EpochCheck,
    *,
    interrupted: bool = False,
    report: Report = ignore,
    on_epoch: OnEpoch = lambda *_: None,
    reuse: bool = False,
) -> tuple[Results, History]:
    """Judge the run, with one epoch in memory at a time. Nothing is written.

    Args:
        folder: that of the run.
        check: how to judge.
        interrupted: whether the user stopped the run.
        report: receives the results as soon as they have an anomaly.
        on_epoch: receives each epoch that was judged here.
        reuse: take what the run has saved of its epochs, instead of judging them again.

    Raises:
        UsageError: the common history is damaged.
    """
    spec = check.spec
    workload = make_workload(spec.workload, spec.workload_options, "check")
    claim = claim_of(spec, workload)
    about = Results(cluster=spec.cluster, workload=spec.workload, claim=claim, interrupted=interrupted)
    about.asked = list(check.models or spec.model or [claim])
    if spec.left_out:
        about.left_out = list(spec.left_out)
    report(about)
    run = _Run(folder, check, Merger(about), report)
    for epoch in epochs_of(folder):
        try:
            run.add(epoch, Judged.saved(epoch) if reuse else None, on_epoch)
        except UsageError as error:  # an anomaly in another epoch counts more
            run.problems.append(f"epoch {epoch.number} cannot be judged: {error}")
    return run.finish(about), long_history(folder, spec, run.outline)


class _Run:
    def __init__(self, folder: RunFolder, check: EpochCheck, merger: Merger, report: Report) -> None:
        self._folder, self._check, self._merger, self._report = folder, check, merger, report
        self._workload = cast("InEpochs", make_workload(check.spec.workload, check.spec.workload_options, "check"))
        self._common = load_common(folder)
        self._old_data = _OldData(self._common)
        self._digests: list[str] = []
        self._not_valid: dict[str, list[int]] = {"invalid": [], "unknown": []}
        self.outline = Outline(self._common)
        self.problems: list[str] = []

    def add(self, epoch: EpochFolder, judged: Judged | None, on_epoch: OnEpoch) -> None:
        is_reread = epoch.number in self._old_data.reads
        state = read_state(epoch) if judged and is_reread else None
        if judged is None or (is_reread and state is None):
            history = self._check.load(epoch.open())
            if history is None:
                return
            state = LastState.in_history(self._workload.kind_name, history) if is_reread else None
            judged = self._check.judge(history, self._folder)
            on_epoch(epoch, judged)
        if state is not None:
            self._old_data.compare(epoch.number, state)
        self.outline.add(epoch.number, judged.summary)
        self._digests.append(judged.summary.sha256)
        self._merger.add(judged.results, epoch.number)
        verdicts = [each.valid for each in judged.results.verdicts if each.checker != "replicas"]
        if False in verdicts or "unknown" in verdicts:
            self._not_valid["invalid" if False in verdicts else "unknown"].append(epoch.number)
        if self._not_valid["invalid"] == [epoch.number]:
            self._report(self._merger.results(is_final=False))

    def finish(self, about: Results) -> Results:
        spec, outline, whole = self._check.spec, self.outline, self.outline.skeleton
        context = CheckContext(known=names_of(self._check.known))
        coverage = coverage_of(spec, self._workload, self._workload.MINIMUMS)
        old_data = self._old_data.verdict(
            _why_reads_may_lag(spec, about.asked if self._check.models or spec.model else [])
        )
        verdicts = [
            Verdict(Stats.name, valid=True, details=outline.stats(spec.concurrency)),
            coverage.judge(outline.shown, faults_of(whole)),
            self._judge_chain(),
            old_data,
        ]
        if self._common:
            verdicts += run_checks(value_checkers(spec, self._workload, self._common), self._common, context)
        if (exits := read_exits(self._folder.exits)) is not None:
            verdicts += run_checks([ServerExits(exits)], whole, context)
        warnings = [*depth_warnings(spec, self._common or whole, outline.shown.modes), *_slowed(self._folder)]
        self._merger.add(
            accept(Results(verdicts=verdicts, asked=about.asked, warnings=warnings), self._check.known), None
        )
        results = self._merger.results(is_final=True)
        if old_data.counts or self.problems:  # what holds in each epoch that was judged need not hold in the run
            results.models = {name: valid if valid is False else "unknown" for name, valid in results.models.items()}
        results.history_sha256 = joint_sha256(Source.open(common_history(self._folder)).sha256(), self._digests)
        if reach := read_reach(self._folder.reach):
            results.reach = reach
        return results

    def _judge_chain(self) -> Verdict:
        """Judge whether the folder has all that was recorded, and whether each epoch was closed."""
        outline = self.outline
        if not self.problems and (missing := outline.last_at + 1 - outline.entries):
            entries = count(abs(missing), "entry", "entries")
            lack, surplus = f"lack {entries} that the run has recorded", f"have {entries} more than it has recorded"
            self.problems.append(f"the histories {lack if missing > 0 else surplus}")
        reasons, unclosed = self.problems[:_NAMED], [row.number for row in outline.rows if not row.is_closed]
        if unclosed:
            named = ", ".join(map(str, unclosed[:_NAMED])) + ", ..." * (len(unclosed) > _NAMED)
            reasons.append(f"the keys of epoch{'s' * (len(unclosed) > 1)} {named} were not read at the end")
        epochs = count(len(outline.rows), "epoch")
        return Verdict(
            EPOCHS,
            "unknown" if reasons else True,
            details={"epochs": len(outline.rows), "not_closed": unclosed, **self._not_valid},
            note="; ".join(reasons),
            assumed=[f"{epochs}, each judged by itself"],
        )


class _OldData:
    """The reads of old epochs in the common history.

    Attributes:
        reads: the positions of the completions of the successful ones, by epoch.
    """

    def __init__(self, common: History | None) -> None:
        self._common = common
        self._found = FoundAnomalies()
        self.reads: dict[int, list[int]] = defaultdict(list)
        self._details = {"reads": 0, "failed": 0, "epochs": 0, "keys": 0, "oldest_ns": 0}
        self._first_at_end = False
        for op in common.ops() if common else ():
            if op.f == READ and op.type == OK and op.ext and AGAIN in op.ext:
                self.reads[op.epoch].append(op.index)
            self._details["failed"] += op.f == READ and op.type in (FAIL, INFO)

    def compare(self, number: int, state: LastState) -> None:
        common, details, old = self._common, self._details, OldEpoch(number, state)
        assert common is not None
        ended: dict[int, int] = {}
        for read in map(common.op, self.reads[number]):
            invoked, part = int(common.pair[read.index]), (read.ext or {})[AGAIN]
            if invoked < ended.get(part, -1):  # the two overlap, so either may have seen the newer state
                continue
            ended[part] = read.index
            details["keys"] += old.compare(read, invoked, self._found)
            details["reads"] += 1
            details["oldest_ns"] = max(details["oldest_ns"], read.time - state.closed_ns)
            self._first_at_end |= number == 0 and read.is_final
        details["epochs"] += 1

    def verdict(self, may_lag: str) -> Verdict:
        doubt = "" if self._first_at_end else "the first epoch was not read again at the end"
        verdict = self._found.verdict(NAME, doubt, details=self._details)
        if self._common is not None:
            verdict.anomalies = with_faults(verdict.anomalies, self._common)
        if verdict.valid is False and may_lag:
            verdict.valid, verdict.note = "unknown", f"old data has changed, but {may_lag}"
        return verdict


def _why_reads_may_lag(spec: RunSpec, models: list[str]) -> str:
    """Return why a read need not return the newest committed value; empty if it must."""
    if models and not any(
        model.startswith(("strict-", "linearizable", "strong-")) and "session" not in model for model in models
    ):
        return "the requested models permit stale reads"
    if spec.uses_sql and (level_claim(spec.server, spec.isolation).assumed or spec.isolation == READ_UNCOMMITTED):
        return f"no source says that reads of {spec.server} at {spec.isolation} return what was committed last"
    return ""


def _slowed(folder: RunFolder) -> list[str]:
    with contextlib.suppress(OSError, ValueError, UsageError):
        if ns := int(read_regular(folder.epochs / SLOWED)):
            return [f"the checks fell behind, so the load was slowed down for {length(ns)}; the throughput shows it"]
    return []
