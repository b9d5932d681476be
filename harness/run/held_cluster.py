"""Keeps a real TiKV running while its history is checked, so that evidence can be saved once the verdict is known.

The check reads only files that were closed before it began, so nothing that the servers do meanwhile reaches a verdict.
"""

import asyncio
import contextlib
import signal
from collections.abc import Coroutine, Sequence
from types import FrameType
from typing import Any, Final, Self

from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.core.errors import describe
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.feature.rare_hooks import SavesEvidence
from quorumquake.harness.history.history import History
from quorumquake.harness.history.kept_data import keep_no_data
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.plan import Plan
from quorumquake.harness.run.tasks import unless_stopped
from quorumquake.harness.system.signals import STOPPING

STEP_S: Final = 120.0  # for each kind of evidence
_NOT_WANTED: Final = "the run had --no-keep-data, as do those of shrink, of past-bugs and of a gate that has failed"


class HeldCluster:
    """A context that postpones the removal of a run's cluster until its end, also after an error or Ctrl-C.

    Ctrl-C ends the check as usual. Once the verdict is known, it only skips the evidence that is still to be saved.

    Attributes:
        failure: why the cluster could not be removed.
        is_interrupted: whether a signal came outside the recording.
    """

    def __init__(self, plan: Plan, folder: RunFolder, watcher: Watcher) -> None:
        self._plan = plan
        self._cluster = plan.cluster
        self._folder = folder
        self._watcher = watcher
        self._stack = contextlib.ExitStack()
        self._usual_handlers: dict[int, Any] = {}
        self._may_raise = True
        self.is_interrupted = False
        self.failure: Exception | None = None

    def __enter__(self) -> Self:
        if self._cluster.pd_addresses:
            for number in STOPPING:
                self._usual_handlers[number] = signal.signal(number, self._on_signal)
                self._stack.callback(signal.signal, number, self._usual_handlers[number])
            self._stack.enter_context(facilities_of(self._cluster).postpone_stop())
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self._may_raise = False
        try:
            self._stack.close()
        except Exception as error:  # noqa: BLE001 (the verdict, or the earlier error, counts more)
            self.failure = error
            if kind is not None:
                self._watcher.say(f"the cluster was not removed: {describe(error)[0]}")

    def _on_signal(self, number: int, frame: FrameType | None) -> None:
        """Pass only the first signal on, so that no further one can interrupt the removal."""
        may_raise, self._may_raise = self._may_raise, False
        self.is_interrupted = True
        usual = self._usual_handlers[number]
        if may_raise and callable(usual):
            usual(number, frame)
        elif may_raise and usual == signal.SIG_DFL:  # it would end the process, and leave the containers
            raise KeyboardInterrupt

    def save_evidence(self, features: Sequence[SavesEvidence], results: Results, history: History) -> None:
        """Call ``after_check`` of the features, then keep the data of an invalid run. A failure is only recorded."""
        self._may_raise = False
        if not self._cluster.pd_addresses:
            return
        for feature in features:
            try:
                self._cluster.run(self._limited(feature.after_check(results, history)))
            except Exception as error:  # noqa: BLE001 (evidence never changes a verdict)
                results.warnings.append(f"some evidence was not saved: {describe(error)[0]}")
        if results.valid is False and (reason := self._keep_data(results)):
            keep_no_data(self._folder, reason)

    def _keep_data(self, results: Results) -> str:
        """Copy the data of all servers into the run folder. Return why that was not done; empty if it was."""
        folder = self._folder
        save_data = facilities_of(self._cluster).save_data
        if save_data is None:
            return "the cluster was not made for this run"
        if self._plan.spec.no_keep_data:
            return _NOT_WANTED
        try:
            if self._plan.why_keep_no_data and (reason := self._plan.why_keep_no_data(results)):
                return reason
            self._watcher.say("keeping the data of the servers")
            folder.data.mkdir()
            folder.write_json(folder.data_index, self._cluster.run(self._limited(save_data(folder.data))))
        except Exception as error:  # noqa: BLE001 (evidence never changes a verdict)
            return describe(error)[0]
        return ""

    async def _limited[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Await ``work``, but cancel it and raise EnvironmentFailure after ``STEP_S`` or a signal."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + STEP_S

        def why_stop() -> str:
            if self.is_interrupted:
                return "the run was interrupted"
            return f"saving it took more than {STEP_S:g} s" if loop.time() > deadline else ""

        return await unless_stopped(work, why_stop, self._watcher.tick)
