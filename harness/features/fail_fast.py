"""Checks a run while it goes on, to stop it at its first anomaly, or to show that on the live page."""

from collections.abc import Callable
from typing import Any, Final

from quorumquake.harness.check.one_history import Check
from quorumquake.harness.check.whole_run import has_certain_anomaly
from quorumquake.harness.config.capabilities.live import LiveOptions
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.generators import Modified, NextOp, later
from quorumquake.harness.core.interfaces import Context, Generator, Streaming, StreamsChecks, Workload
from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.feature import Feature, Phase, StopMode
from quorumquake.harness.feature.rare_hooks import FollowsAnomalies, Observer, ObservesEpochs
from quorumquake.harness.features.exits import ExitWatch

CHECK_EVERY_NS: Final = 3 * SECOND
MOST_UNCHECKED_NS: Final = 4_500 * MILLISECOND  # the docs promise 5 s; the rest is for a client process to begin
_PER_KEPT_NS: Final = 300_000  # the live page checks less often if a long outage makes a checker keep many operations
_WHOLE_CHECK_EVERY_NS: Final = 15 * SECOND  # such a check blocks the run
_POLL_NS: Final = 100 * MILLISECOND


class FailFast(Feature, ObservesEpochs, FollowsAnomalies):
    """Checks a history while it is recorded, for ``--fail-fast`` and the live page. Only the first stops a run."""

    judged_until_ns: int | None = None  # a streaming checker has judged the history so far; None if none runs
    why_ended = ""  # a clause, once a streaming checker judges nothing further

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.fail_fast or LiveOptions.read(spec).live

    def refuse(self, workload: Workload) -> None:
        if not self.spec.fail_fast:
            return
        if not isinstance(workload, StreamsChecks):
            raise UsageError(f"--fail-fast does not work with {self.spec.workload}, which has no streaming checker")
        if self.spec.model:
            raise UsageError("--fail-fast does not go together with --model: it checks the claim of the workload")

    def join(self) -> bool:
        workload = self.run.workload
        self._checked_until = self._next_whole_check_ns = 0
        self._every_ns = CHECK_EVERY_NS
        self._unsettled: dict[int, Callable[[], int]] = {}  # by epoch with new completions: settles, says what it keeps
        self._gave_up = ""  # a warning, if a streaming checker has crashed
        if not isinstance(workload, StreamsChecks):
            return False
        if not (self.spec.fail_fast or _anomalies_stand(self.spec)):
            return False
        self._make_checker = workload.streaming
        self.judged_until_ns = 0
        return True

    def epoch_observer(self, epoch: int) -> Observer:
        """Return a function that passes each entry of an epoch to a new streaming checker."""
        checker: Streaming | None = self._make_checker()
        reported: Anomaly | None = None

        def call(method: str, *arguments: Any) -> None:
            nonlocal checker, reported
            if checker is None or self.run.is_stopping(StopMode.ENOUGH):
                return
            try:
                getattr(checker, method)(*arguments)
            except Exception as error:  # noqa: BLE001 (the check after the run decides)
                checker = None
                self.why_ended = "it has crashed"
                self._gave_up = f"--fail-fast gave up: {type(error).__name__}: {error}"
                return
            if checker.violation is not None and checker.violation is not reported:
                reported = checker.violation
                self.why_ended = "it stops at its first anomaly"
                self._stop_at(reported, epoch)
                if LiveOptions.read(self.spec).live:
                    self.run.share_anomaly(reported)

        def settle() -> int:
            call("settle")
            return checker.figures.get("kept", 0) if checker else 0

        def observe(op: Op) -> None:
            if checker is not None:
                call("observe", op)
                if op.type != INVOKE and type(op.process) is int and hasattr(checker, "settle"):
                    self._unsettled[epoch] = settle

        return observe

    def tick(self, recorded_until: int) -> None:
        """Every few seconds, make the streaming checkers check the entries that they have buffered."""
        if recorded_until >= self._checked_until + self._every_ns:
            self._checked_until = recorded_until
            unsettled = self._unsettled
            self._unsettled = {}
            kept = sum(settle() for _, settle in sorted(unsettled.items()))
            if not self.spec.fail_fast:
                self._every_ns = max(CHECK_EVERY_NS, kept * _PER_KEPT_NS)
            if not self.why_ended:
                self.judged_until_ns = recorded_until
            if self.spec.fail_fast:
                self._stop_at_lost_server(recorded_until)

    def _stop_at_lost_server(self, now_ns: int) -> None:
        """Stop the run if a server fails at each start, and the whole check so far has an anomaly."""
        run = self.run
        lost = [server_exit.node for server_exit in self.features.get(ExitWatch).exits if server_exit.is_hopeless]
        if lost and run.folder is not None and now_ns >= self._next_whole_check_ns:
            self._next_whole_check_ns = now_ns + _WHOLE_CHECK_EVERY_NS
            if has_certain_anomaly(Check(run.features), run.folder):
                run.stop(StopMode.ENOUGH, f"--fail-fast stopped the run: {lost[0]} does not start again")

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        """Start no operation of the main phase after an anomaly, nor while the check is behind.

        That happens if a client process is frozen: the sequencer then holds back the completions of all others.
        """

        def next_op(ctx: Context) -> NextOp:
            is_held = self.run.is_stopping(StopMode.ENOUGH) or ctx.time > self._checked_until + MOST_UNCHECKED_NS
            return later(ctx, ctx.time + _POLL_NS) if is_held else generator.next(ctx)

        return Modified(generator, next_op) if phase == "main" and self.spec.fail_fast else generator

    def on_anomaly(self, anomaly: Anomaly) -> None:
        self._stop_at(anomaly)

    def close(self) -> None:
        if self._gave_up and self.spec.fail_fast and not self.run.is_stopping(StopMode.ENOUGH):
            self.run.warn(self._gave_up, first=True)

    def _stop_at(self, anomaly: Anomaly, epoch: int = 0) -> None:
        where = f" in epoch {epoch}" if epoch else ""
        if self.spec.fail_fast:
            self.run.stop(StopMode.ENOUGH, f"--fail-fast stopped the run{where}: {anomaly.explanation}")


def _anomalies_stand(spec: RunSpec) -> bool:
    """Return whether the final check is sure to blame the cluster for what a streaming checker finds.

    It may blame tikv-client or a driver instead, accept a known anomaly, or ask for a weaker model.
    """
    may_blame_library = spec.library is not None or (spec.uses_library and spec.client == "tikv-client")
    return spec.system_name == "tikv" and not (may_blame_library or spec.accepted or spec.model)
