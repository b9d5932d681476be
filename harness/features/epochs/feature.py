"""The epochs of a run in progress: joins the chain, the recorder and the judges, and announces what they find."""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Callable
from functools import partial
from typing import Final

from quorumquake.harness.check.background import Job, Judges, Outcome
from quorumquake.harness.check.parts import EpochCheck
from quorumquake.harness.check.stored_run import write_spec
from quorumquake.harness.check.whole import SLOWED
from quorumquake.harness.config.epoch_sizes import is_planned_long, sizes_of
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.generators import deferred, sequence, time_limit
from quorumquake.harness.core.interfaces import Generator
from quorumquake.harness.core.op import AGAIN, OK, Op
from quorumquake.harness.core.text import printable
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.core.watcher import Watcher
from quorumquake.harness.features.epochs.chain import Chain, Epoch
from quorumquake.harness.features.epochs.rereads import Rereads
from quorumquake.harness.features.epochs.upkeep import wait_until
from quorumquake.harness.features.fail_fast import FailFast
from quorumquake.harness.history.epoch_folder import EpochFolder
from quorumquake.harness.history.epoch_recorder import EpochRecorder
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.phases import READBACK_LIMIT_NS
from quorumquake.harness.run.plan import Plan
from quorumquake.workloads.parts.epochs import InEpochs

BACKLOG: Final = 3  # epochs that wait for their check, or are in it; with more, the load slows down
SLOW_GAP_NS: Final = 20 * MILLISECOND  # the least time between two operations of a slowed load
LOOK_EVERY_S: Final = 120.0  # at the first epoch, which may last for hours
LOOK_PAUSE: Final = 4  # the pause after a look is this multiple of its duration
ANNOUNCED: Final = 10  # epochs with an anomaly
_FINDING: Final = 500  # characters


class LiveEpochs:
    """Implements ``harness.features.epochs.chain.Host``.

    Args:
        plan: the run, whose workload can have epochs.
        folder: its folder.
        watcher: receives the progress and the anomalies.
        observe: receives each recorded entry.
        fail_fast: receives those of each epoch.
    """

    def __init__(
        self, plan: Plan, folder: RunFolder, watcher: Watcher, observe: Callable[[Op], None], fail_fast: FailFast
    ) -> None:
        spec, workload = plan.spec, plan.workload
        assert isinstance(workload, InEpochs)
        self._spec: RunSpec = spec
        self._folder, self._watcher, self._observe, self._fail_fast = folder, watcher, observe, fail_fast
        self._on_judged = getattr(watcher, "judged", lambda _: None)  # those of older programs lack it
        self._reads_back = bool(plan.cluster.pd_addresses)
        self._judges = Judges(folder)
        self._rereads = Rereads(folder, spec.time_limit_ns)
        self.sizes = sizes_of(spec, workload.weight())
        self.chain = Chain(workload, self.sizes, spec.concurrency, self, self._rereads)
        self.recorder = EpochRecorder(
            folder,
            workload.encoder,
            self._observe_recorded,
            fail_fast.observer,
            partial(write_spec, folder, spec, plan.cluster, plan.trace_seed),
        )
        self._announced: set[int] = set()
        self._operations = 0  # of the epochs that were judged
        self._next_look = time.monotonic() + LOOK_EVERY_S if is_planned_long(spec) else math.inf
        self._slowed_ns = self._slowed_until = 0

    def _observe_recorded(self, op: Op) -> None:
        self._observe(op)
        if op.type == OK and op.ext and AGAIN in op.ext and (anomaly := self._rereads.compare(op)):
            self._announce(op.epoch, anomaly.explanation)
            self._fail_fast.stop_at(anomaly)

    def tick(self) -> None:
        """Receive what the judges have found, and let them look at the first epoch now and then."""
        self._judges.poll()
        if not self.chain.is_long and (now := time.monotonic()) >= self._next_look:
            self._next_look = math.inf
            self._judges.submit(Job(0, is_sealed=False), partial(self._on_look, now, self.recorder.written[0] // 2))

    def _on_look(self, begun: float, operations: int, outcome: Outcome) -> None:
        if not outcome.error:
            self._on_judged(operations)
        if outcome.finding:
            self._announce(0, outcome.finding)
        else:
            self._next_look = time.monotonic() + max(LOOK_EVERY_S, LOOK_PAUSE * (time.monotonic() - begun))

    def _announce(self, number: int, finding: str) -> None:
        if number in self._announced:
            return
        self._announced.add(number)
        if len(self._announced) <= ANNOUNCED:
            where = f" in epoch {number}" if self.chain.is_long else ""
            self._watcher.say(f"anomaly{where}, for the verdict at the end: {printable(finding, _FINDING)}")

    # For the chain.

    def is_recorded(self, epoch: Epoch) -> bool:
        """See ``Host``."""
        return self.recorder.written[epoch.number] == epoch.entries

    def readback(self, epoch: Epoch) -> Generator:
        """See ``Host``. As in a short run, an anomaly lets all commits be read back if tikv-client may be to blame."""
        is_suspect = self._spec.client == "tikv-client"
        if not self._reads_back or not (is_suspect or self._spec.readback):
            return sequence()
        found: list[list[Anomaly]] = [] if is_suspect else [[]]
        if is_suspect:
            self._judges.submit(Job(epoch.number, is_sealed=False), lambda outcome: found.append(outcome.anomalies))

        def make() -> Generator:
            history = EpochCheck(self._spec).load(EpochFolder(self._folder, epoch.number).open())
            assert history is not None
            return epoch.workload.readback_generator(history, self._spec.readback, found[0])

        return sequence(wait_until(lambda: bool(found)), time_limit(deferred(make), READBACK_LIMIT_NS))

    def seal(self, epoch: Epoch) -> None:
        """See ``Host``. A simulated cluster stands still while the checks are behind."""
        if state := epoch.last_state():
            self._rereads.keep(epoch.number, state)
        operations = self.recorder.written[epoch.number] // 2
        self.recorder.seal(epoch.number)
        self._submit(epoch.number, operations)
        while self._spec.simulated and len(self._judges) > BACKLOG:
            self._judges.poll(1)

    def _submit(self, number: int, operations: int) -> None:
        def on_outcome(outcome: Outcome) -> None:
            self._operations += operations
            self._on_judged(self._operations)
            if outcome.error:
                self._watcher.say(f"epoch {number} will be judged at the end: {outcome.error}")
            if outcome.finding:
                self._announce(number, outcome.finding)
            if (report := EpochFolder(self._folder, number).report).exists():
                self._watcher.say(f"the report on epoch {number} is {report}")

        self._judges.submit(Job(number), on_outcome)

    def gap_ns(self, now: int) -> int:
        """See ``Host``."""
        if self._spec.simulated or len(self._judges) <= BACKLOG:
            self._slowed_until = 0
            return 0
        if self._slowed_until:
            self._slowed_ns += now - self._slowed_until
        elif not self._slowed_ns:
            self._watcher.say("the checks fall behind, so the load slows down")
        self._slowed_until = now
        return max(SLOW_GAP_NS, round(4 * SECOND / self._spec.rate) if self._spec.rate else 0)

    # At the end.

    def finish(self) -> None:
        """Wait until all epochs are judged, also those that were not closed. The recorder must be closed."""
        if not self._folder.is_long:
            return
        if self._slowed_ns:
            with contextlib.suppress(EnvironmentFailure):
                self._folder.write_json(self._folder.epochs / SLOWED, self._slowed_ns)
        for number, entries in sorted(self.recorder.written.items()):
            self._submit(number, entries // 2)
        self._watcher.step("checking the last epochs")
        while self._judges:
            self._judges.poll(0.5)
            self._watcher.tick()

    def close(self) -> None:
        """End the process of the judges."""
        self._judges.close()
