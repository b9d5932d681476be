"""The recorder of a run in progress, and all that follows its entries: checks, and watches of disk and memory."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable

from quorumquake.harness.config.epoch_sizes import is_planned_long, why_no_epochs
from quorumquake.harness.core.errors import ENDED_EARLY, UsageError
from quorumquake.harness.core.interfaces import StreamsChecks
from quorumquake.harness.core.op import WORKLOAD_ERROR, Op
from quorumquake.harness.core.watcher import Watcher
from quorumquake.harness.features.disk_watch import DiskWatch
from quorumquake.harness.features.epochs.feature import LiveEpochs
from quorumquake.harness.features.fail_fast import FailFast
from quorumquake.harness.features.memory_watch import MemoryWatch
from quorumquake.harness.features.pruning import Pruning
from quorumquake.harness.history.recorder import MemoryRecorder, Recorder
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.plan import Plan
from quorumquake.nemesis.upgrade import UPGRADE, describe_step
from quorumquake.workloads.parts.epochs import InEpochs


class RunRecording:
    """Without a folder it keeps the history in memory.

    Attributes:
        recorder: writes the history.
        epochs: None if the run cannot have any.
        fail_fast: checks the entries if the run asks for that.
        mistake: the first error in the code of an operation.
        ended_early: why the main phase must end before its time limit; empty if it need not.
    """

    def __init__(self, plan: Plan, folder: RunFolder | None, watcher: Watcher) -> None:
        spec, workload = plan.spec, plan.workload
        self._plan, self._folder, self._watcher = plan, folder, watcher
        self.mistake: UsageError | None = None
        self.ended_early = ""
        self.fail_fast = FailFast(
            workload.streaming if spec.fail_fast and isinstance(workload, StreamsChecks) else None
        )
        self.epochs = None
        if folder is not None and not why_no_epochs(spec) and isinstance(workload, InEpochs):
            self.epochs = LiveEpochs(plan, folder, watcher, self._observe, self.fail_fast)
        self.recorder = self.epochs.recorder if self.epochs else self._one_recorder()
        self._observers: list[Callable[[Op], None]] = [Pruning(spec, plan.cluster).observe]
        self._ticks = [self.epochs.tick] if self.epochs else []
        if folder is not None:
            self._observers.append(MemoryWatch(spec, folder.history, watcher.say, self._end_early).observe)
        if folder is not None and is_planned_long(spec):
            plain_ops = self.epochs.sizes.first if self.epochs else math.inf
            disk = DiskWatch(folder, spec.time_limit_ns, plain_ops, watcher.say, self._end_early)
            self._observers.append(disk.observe)
            self._ticks.append(disk.tick)

    def _one_recorder(self) -> MemoryRecorder:
        folder, encoder, check = self._folder, self._plan.workload.encoder(), self.fail_fast.observer()

        def observe(op: Op) -> None:
            check(op)
            self._observe(op)

        return (
            Recorder(folder.history, folder.columns, encoder, observe) if folder else MemoryRecorder(encoder, observe)
        )

    def _observe(self, op: Op) -> None:
        if self.recorder.ops == 1 and self._folder is not None:
            self._folder.make_latest()
        if op.f == UPGRADE and "evidence" in op.value and (sentence := describe_step(op)):
            self._watcher.say(sentence)
        for observe in self._observers:
            observe(op)
        if self.mistake is None and op.error_word == WORKLOAD_ERROR and isinstance(op.error, list):
            self.mistake = UsageError(op.error[1])
            if not self._plan.spec.simulated:  # a simulated run ends soon
                self._watcher.say(f"an operation ended with an error in its code: {self.mistake}")

    def _end_early(self, reason: str) -> None:
        """End the main phase now. Healing, the final reads and the verdict follow as usual, but the run fails."""
        if not self.ended_early:
            self.ended_early = f"{ENDED_EARLY}: {reason}"
            self._watcher.say(f"ending the run early: {reason}")

    def tick(self) -> None:
        """Called about ten times a second of the cluster's time."""
        for tick in self._ticks:
            tick()

    def close(self) -> None:
        """Close the files, and wait for the checks of the last epochs."""
        with contextlib.closing(self.epochs) if self.epochs else contextlib.nullcontext():
            self.recorder.close()
            if self.epochs:
                self.epochs.finish()
