"""Stops a run at its first anomaly."""

from collections.abc import Callable
from typing import Any, Final

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.generators import Modified, NextOp, later
from quorumquake.harness.core.interfaces import Context, Generator, Streaming, StreamsChecks, Workload
from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.feature import Feature, Observer, Phase, StopMode

CHECK_EVERY_NS: Final = 3 * SECOND
MOST_UNCHECKED_NS: Final = 4_500 * MILLISECOND  # the docs promise 5 s; the rest is for a client process to begin
_POLL_NS: Final = 100 * MILLISECOND


class FailFast(Feature):
    """Checks a history while it is recorded, for ``--fail-fast``."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.fail_fast

    def refuse(self, workload: Workload) -> None:
        if not isinstance(workload, StreamsChecks):
            raise UsageError(f"--fail-fast does not work with {self.spec.workload}, which has no streaming checker")
        if self.spec.model:
            raise UsageError("--fail-fast does not go together with --model: it checks the claim of the workload")

    def join(self) -> bool:
        workload = self.run.workload
        self._checked_until = 0
        self._unsettled: dict[int, Callable[[], None]] = {}  # settles each epoch that has new completions
        self._gave_up = ""  # a warning, if a streaming checker has crashed
        if not isinstance(workload, StreamsChecks):
            return False
        self._make_checker = workload.streaming
        return True

    def epoch_observer(self, epoch: int) -> Observer:
        """Return a function that passes each entry of an epoch to a new streaming checker."""
        checker: Streaming | None = self._make_checker()

        def call(method: str, *arguments: Any) -> None:
            nonlocal checker
            if checker is None or self.run.is_stopping(StopMode.ENOUGH):
                return
            try:
                getattr(checker, method)(*arguments)
            except Exception as error:  # noqa: BLE001 (the check after the run decides)
                checker = None
                self._gave_up = f"--fail-fast gave up: {type(error).__name__}: {error}"
                return
            if checker.violation is not None:
                self._stop_at(checker.violation, epoch)

        def settle() -> None:
            call("settle")

        def observe(op: Op) -> None:
            if checker is not None:
                call("observe", op)
                if op.type != INVOKE and type(op.process) is int and hasattr(checker, "settle"):
                    self._unsettled[epoch] = settle

        return observe

    def tick(self, recorded_until: int) -> None:
        """Every few seconds, make the streaming checkers check the entries that they have buffered."""
        if recorded_until >= self._checked_until + CHECK_EVERY_NS:
            self._checked_until = recorded_until
            unsettled = self._unsettled
            self._unsettled = {}
            for _, settle in sorted(unsettled.items()):
                settle()

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        """Start no operation of the main phase after an anomaly, nor while the check is behind.

        That happens if a client process is frozen: the sequencer then holds back the completions of all others.
        """

        def next_op(ctx: Context) -> NextOp:
            is_held = self.run.is_stopping(StopMode.ENOUGH) or ctx.time > self._checked_until + MOST_UNCHECKED_NS
            return later(ctx, ctx.time + _POLL_NS) if is_held else generator.next(ctx)

        return Modified(generator, next_op) if phase == "main" else generator

    def on_anomaly(self, anomaly: Anomaly) -> None:
        self._stop_at(anomaly)

    def close(self) -> None:
        if self._gave_up and not self.run.is_stopping(StopMode.ENOUGH):
            self.run.warn(self._gave_up, first=True)

    def _stop_at(self, anomaly: Anomaly, epoch: int = 0) -> None:
        where = f" in epoch {epoch}" if epoch else ""
        self.run.stop(StopMode.ENOUGH, f"--fail-fast stopped the run{where}: {anomaly.explanation}")
