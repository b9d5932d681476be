"""Checks a stored run: each of its parts, and what only the whole can show."""

import contextlib
from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Final, cast

from quorumquake.checkers.epochs.old_data import NAME, LastState, OldEpoch
from quorumquake.checkers.evidence import FoundAnomalies, run_checks
from quorumquake.checkers.run.outline import Outline
from quorumquake.checkers.run.server_exits import SERVERS
from quorumquake.checkers.run.stats import Stats
from quorumquake.harness.check.merge import ONCE_IS_ENOUGH, Merger
from quorumquake.harness.check.one_history import Check
from quorumquake.harness.check.parts import Checked, check_epoch, history_of, load_common, read_state
from quorumquake.harness.check.verdicts import Report, ignore, only_refuted
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Checker
from quorumquake.harness.core.op import AGAIN, FAIL, INFO, INVOKE, OK, READ, Op
from quorumquake.harness.core.text import count, length
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.feature import CheckCase
from quorumquake.harness.history.epoch_folder import EpochFolder, common_history, epochs_of, joint_sha256
from quorumquake.harness.history.faults import faults_of, with_faults
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder, read_regular
from quorumquake.harness.history.source import Source
from quorumquake.harness.records.results import Results
from quorumquake.harness.tested_system import system_of
from quorumquake.reports.epochs.words import EPOCHS
from quorumquake.workloads.parts.epochs import InEpochs

SLOWED: Final = "slowed.json"  # beside the epochs: for how many ns the load was slowed down
_NAMED: Final = 5  # epochs in a sentence

OnEpoch = Callable[[EpochFolder, Checked], None]


def check_run(
    check: Check,
    folder: RunFolder,
    *,
    interrupted: bool = False,
    in_progress: bool = False,
    report: Report = ignore,
    reuse: bool = False,
    on_epoch: OnEpoch = lambda *_: None,
) -> tuple[Results, History]:
    """Check the run in a folder, with one part in memory at a time. Nothing is written.

    Args:
        check: the checkers and options to use.
        folder: the run folder.
        interrupted: whether the user stopped the run.
        in_progress: whether the run checks itself, to decide how it goes on.
        report: receives intermediate results, which count if the check does not finish.
        reuse: take what the run has saved of its epochs, instead of checking them again.
        on_epoch: receives each epoch that was checked here.

    Raises:
        UsageError: the history of a short run is damaged, or the common history of a long one.
    """
    if not folder.is_long:  # its one part is the whole, so there is nothing to add up
        history = history_of(check, folder)
        results = check.history(history, folder, interrupted=interrupted, in_progress=in_progress, report=report)
        if results.valid is False:
            report(results)  # the verdict stands if the check is stopped now
        return check.diagnose(results, history, folder), history
    total = _Total(check, folder, check.about(interrupted=interrupted), report)
    for epoch in epochs_of(folder):
        try:
            total.add(epoch, Checked.saved(epoch) if reuse else None, on_epoch)
        except UsageError as error:  # an anomaly in another epoch counts more
            total.problems.append(f"epoch {epoch.number} cannot be judged: {error}")
    return total.finish(in_progress=in_progress), history_of(check, folder, total.outline)


def has_certain_anomaly(check: Check, folder: RunFolder) -> bool:
    """Check a run in progress; return whether it has an unaccepted anomaly that later reads cannot explain away.

    With tikv-client, reading the commits back can still show that the library caused what the clients saw.
    """
    try:
        verdicts = check_run(check, folder, in_progress=True, reuse=True)[0].verdicts
    except Exception:  # noqa: BLE001 (the check after the run decides)
        return False
    may_be_excused = check.spec.client == "tikv-client"
    return any(each.valid is False and (each.checker == SERVERS or not may_be_excused) for each in verdicts)


class _Total:
    """Adds up the epochs of a run, and checks the whole."""

    def __init__(self, check: Check, folder: RunFolder, about: Results, report: Report) -> None:
        report(about)
        self._check = check
        self._folder = folder
        self._merger = Merger(about)
        self._report = report
        self._common = load_common(folder)
        self._old_data = _OldData(self._common)
        self._digests: list[str] = []
        self._not_valid: dict[str, list[int]] = {"invalid": [], "unknown": []}
        self.outline = Outline(self._common)
        self.problems: list[str] = []

    def add(self, epoch: EpochFolder, checked: Checked | None, on_epoch: OnEpoch) -> None:
        is_reread = epoch.number in self._old_data.reads
        state = read_state(epoch) if checked and is_reread else None
        if checked is None or (is_reread and state is None):
            history = self._check.load(epoch)
            if history is None:
                return
            kind = cast("InEpochs", self._check.workload).kind_name
            state = LastState.in_history(kind, history) if is_reread else None
            checked = check_epoch(self._check, history, self._folder)
            on_epoch(epoch, checked)
        if state is not None:
            self._old_data.compare(epoch.number, state)
        self.outline.add(epoch.number, checked.summary)
        self._digests.append(checked.summary.sha256)
        self._merger.add(checked.results, epoch.number)
        verdicts = [each.valid for each in checked.results.verdicts if each.checker != ONCE_IS_ENOUGH]
        if False in verdicts or "unknown" in verdicts:
            self._not_valid["invalid" if False in verdicts else "unknown"].append(epoch.number)
        if self._not_valid["invalid"] == [epoch.number]:
            self._report(self._merger.results(is_final=False))

    def finish(self, *, in_progress: bool) -> Results:
        check = self._check
        outline = self.outline
        context = self._check.context()
        old_data = self._old_data.verdict(why_reads_may_lag(check.spec, check.models))
        added_up = [
            Verdict(Stats.name, valid=True, details=outline.stats(check.spec.concurrency)),
            check.coverage(check.workload.MINIMUMS).judge(outline.shown, faults_of(outline.skeleton)),
            self._chain_verdict(),
            old_data,
        ]

        def run_one(checker: Checker) -> Verdict:
            return run_checks([checker], outline.skeleton, context)[0]

        common = self._common or History.from_ops(Op(0, 0, 0, each, READ, None) for each in (INVOKE, FAIL))  # not empty
        case = CheckCase(
            common, check.workload, context, self._folder, run_one, has_load=False, in_progress=in_progress
        )
        case.of_epochs = self._merger.results(is_final=False).verdicts
        whole = check.decide(case, [], lambda them: [*added_up, *run_checks(them, common, context)], check.about())
        whole.warnings += _slowed(self._folder)
        self._merger.add(whole, None)
        results = self._merger.results(is_final=True)
        if old_data.counts or self.problems:  # what holds in each epoch that was checked need not hold in the run
            results.models = only_refuted(results.models)
        results.history_sha256 = joint_sha256(Source.open(common_history(self._folder)).sha256(), self._digests)
        return results

    def _chain_verdict(self) -> Verdict:
        """Return the verdict on whether a long run is complete.

        It is unknown if the stored histories differ from what was recorded, or the keys of an epoch (a part of the run)
        were not read at its end.
        """
        outline = self.outline
        if not self.problems and (missing := outline.last_at + 1 - outline.entries):
            entries = count(abs(missing), "entry", "entries")
            lack = f"lack {entries} that the run has recorded"
            surplus = f"have {entries} more than it has recorded"
            self.problems.append(f"the histories {lack if missing > 0 else surplus}")
        reasons = self.problems[:_NAMED]
        unclosed = [row.number for row in outline.rows if not row.is_closed]
        if unclosed:
            named = ", ".join(map(str, unclosed[:_NAMED]))
            if len(unclosed) > _NAMED:
                named += ", ..."
            noun = "epochs" if len(unclosed) > 1 else "epoch"
            reasons.append(f"the keys of {noun} {named} were not read at the end")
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
        common = self._common
        details = self._details
        old = OldEpoch(number, state)
        assert common is not None
        ended: dict[int, int] = {}
        for read in map(common.op, self.reads[number]):
            invoked = int(common.pair[read.index])
            part = (read.ext or {})[AGAIN]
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
            verdict.valid = "unknown"
            verdict.note = f"old data has changed, but {may_lag}"
        return verdict


def why_reads_may_lag(spec: RunSpec, models: Sequence[str]) -> str:
    """Return why a read need not return the newest committed value; empty if it must."""
    if models and not any(
        model.startswith(("strict-", "linearizable", "strong-")) and "session" not in model for model in models
    ):
        return "the requested models permit stale reads"
    return system_of(spec).why_reads_may_lag(spec)


def _slowed(folder: RunFolder) -> list[str]:
    with contextlib.suppress(OSError, ValueError, UsageError):
        if ns := int(read_regular(folder.epochs / SLOWED)):
            return [f"the checks fell behind, so the load was slowed down for {length(ns)}; the throughput shows it"]
    return []
