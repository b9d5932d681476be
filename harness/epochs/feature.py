"""The epochs of a run in progress: joins the chain, the recorder and the checks, and announces what they find."""

import contextlib
import math
from collections.abc import Callable
from functools import partial
from typing import Final

from quorumquake.harness.check.background import BackgroundChecks, EpochJob, EpochOutcome
from quorumquake.harness.check.one_history import Check
from quorumquake.harness.check.whole_run import SLOWED
from quorumquake.harness.config.capabilities.epochs import EpochOptions
from quorumquake.harness.config.epoch_sizes import is_planned_long, sizes_of, why_no_epochs
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.generators import deferred, observed, sequence, time_limit
from quorumquake.harness.core.interfaces import Generator, Workload
from quorumquake.harness.core.op import AGAIN, OK, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.epochs.chain import Chain, Epoch
from quorumquake.harness.epochs.upkeep import Rereads, wait_until
from quorumquake.harness.feature import Feature, Phase, Stage
from quorumquake.harness.feature.rare_hooks import Observer, OpensRecorder
from quorumquake.harness.features.resources import WindDown
from quorumquake.harness.history.epoch_folder import EpochFolder
from quorumquake.harness.history.epoch_recorder import EpochRecorder
from quorumquake.harness.system import machine_clock
from quorumquake.reports.document.wrapping import COLUMNS, first_sentences
from quorumquake.workloads.parts.epochs import InEpochs
from quorumquake.workloads.parts.readback import READBACK_LIMIT_NS

BACKLOG: Final = 3  # epochs that wait for their check, or are in it; with more, the load slows down
SLOW_GAP_NS: Final = 20 * MILLISECOND  # the least time between two operations of a slowed load
SLOWDOWN: Final = 4  # the rate of a slowed load is divided by this, so that the checks catch up
EARLY_CHECK_EVERY_S: Final = 120.0  # between two checks of the unfinished first epoch, which may last for hours
EARLY_CHECK_PAUSE: Final = 4  # the pause after such a check is this multiple of its duration
ANNOUNCED: Final = 10  # epochs with an anomaly
_FINDING_LINES: Final = 6


class Epochs(Feature, OpensRecorder):
    """Lets a long run go on in epochs. This feature is also the ``Runtime`` of the chain of epochs."""

    stage = Stage.OPERATIONS
    after = (WindDown,)  # so that the epochs have their upkeep in a prolonged main phase too

    def refuse(self, workload: Workload) -> None:
        if EpochOptions.read(self.spec).epoch_size and (reason := why_no_epochs(self.spec)):
            raise UsageError(f"--epoch-size does not work here: {reason}")

    def join(self) -> bool:
        run = self.run
        spec = self.spec
        workload = self.run.workload
        if run.folder is None or why_no_epochs(spec) or not isinstance(workload, InEpochs):
            return False
        self._folder = run.folder
        self._watcher = run.watcher
        self._checks = BackgroundChecks(run.folder, run.features)
        self._rereads = Rereads(run.folder, spec.time_limit_ns)
        self.chain = Chain(workload, sizes_of(spec, workload.weight()), spec.concurrency, self, self._rereads)
        self._announced: set[int] = set()
        self._operations = 0  # of the epochs that were judged
        first_pause_s = EARLY_CHECK_EVERY_S if is_planned_long(spec) else math.inf
        self._next_early_check = machine_clock.monotonic() + first_pause_s
        self._slowed_ns = self._slowed_until = 0
        return True

    def open_recorder(
        self, observe: Observer, epoch_observer: Callable[[int], Observer], rewrite_spec: Callable[[], None]
    ) -> EpochRecorder:
        self.recorder = EpochRecorder(self._folder, self.run.workload.encoder, observe, epoch_observer, rewrite_spec)
        return self.recorder

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        match phase:
            case "load":
                return self.chain.load(generator)
            case "paced load":
                return generator
            case "main":
                return self.chain.with_upkeep(generator)
            case "final":
                return deferred(lambda: self.chain.ending() if self.chain.is_long else generator)
            case "all":
                return observed(generator, self.chain.observe)

    def observe(self, op: Op) -> None:
        if op.type == OK and op.ext and AGAIN in op.ext and (anomaly := self._rereads.compare(op)):
            self._announce(op.epoch, anomaly.explanation)
            self.run.share_anomaly(anomaly)

    def tick(self, recorded_until: int) -> None:
        """Collect the outcomes of background checks, and now and then start a check of the unfinished first epoch."""
        self._checks.poll()
        if not self.chain.is_long and (now := machine_clock.monotonic()) >= self._next_early_check:
            self._next_early_check = math.inf
            self._checks.submit(
                EpochJob(0, is_sealed=False), partial(self._on_early_check, now, self.recorder.written[0] // 2)
            )

    def _on_early_check(self, begun: float, operations: int, outcome: EpochOutcome) -> None:
        if not outcome.error:
            self._watcher.judged(operations)
        if outcome.finding:
            self._announce(0, outcome.finding)
        else:
            pause_s = max(EARLY_CHECK_EVERY_S, EARLY_CHECK_PAUSE * (machine_clock.monotonic() - begun))
            self._next_early_check = machine_clock.monotonic() + pause_s

    def _announce(self, number: int, finding: str) -> None:
        if number in self._announced:
            return
        self._announced.add(number)
        if len(self._announced) <= ANNOUNCED:
            where = f" in epoch {number}" if self.chain.is_long else ""
            brief = first_sentences(finding, COLUMNS, _FINDING_LINES)
            self._watcher.say(f"anomaly{where}, for the verdict at the end: {brief}")

    # For the chain.

    def is_recorded(self, epoch: Epoch) -> bool:
        """Return whether the recorder has written all entries that the epoch has had so far."""
        return self.recorder.written[epoch.number] == epoch.entries

    def readback(self, epoch: Epoch) -> Generator:
        """Return a generator of reads that verify a share of an epoch's acknowledged commits.

        Without a real TiKV there are no reads. With tikv-client, the epoch is
        checked first, and all commits are verified if it has an anomaly.
        """
        is_suspect = self.spec.client == "tikv-client"
        if not self.run.cluster.pd_addresses or not (is_suspect or self.spec.readback):
            return sequence()
        found: list[list[Anomaly]] = [] if is_suspect else [[]]
        if is_suspect:
            self._checks.submit(
                EpochJob(epoch.number, is_sealed=False), lambda outcome: found.append(outcome.anomalies)
            )

        def make() -> Generator:
            history = Check(self.run.features).load(EpochFolder(self._folder, epoch.number))
            assert history is not None
            return epoch.workload.readback_generator(history, self.spec.readback, found[0])

        return sequence(wait_until(lambda: bool(found)), time_limit(deferred(make), READBACK_LIMIT_NS))

    def seal(self, epoch: Epoch) -> None:
        """Save an epoch's last state, close its history and start its check. A simulation waits if checks lag."""
        if state := epoch.last_state():
            self._rereads.keep(epoch.number, state)
        operations = self.recorder.written[epoch.number] // 2
        self.recorder.seal(epoch.number)
        self._submit(epoch.number, operations)
        while self.spec.simulated and len(self._checks) > BACKLOG:
            self._checks.poll(1)

    def _submit(self, number: int, operations: int) -> None:
        def on_outcome(outcome: EpochOutcome) -> None:
            self._operations += operations
            self._watcher.judged(self._operations)
            if outcome.error:
                self._watcher.say(f"epoch {number} will be judged at the end: {outcome.error}")
            if outcome.finding:
                self._announce(number, outcome.finding)
            if (report := EpochFolder(self._folder, number).report).exists():
                self._watcher.say(f"the report on epoch {number} is {report}")

        self._checks.submit(EpochJob(number), on_outcome)

    def gap_ns(self, now: int) -> int:
        """Return the least time between two operations of the load: 0, unless the checks of a real run lag behind."""
        if self.spec.simulated or len(self._checks) <= BACKLOG:
            self._slowed_until = 0
            return 0
        if self._slowed_until:
            self._slowed_ns += now - self._slowed_until
        elif not self._slowed_ns:
            self._watcher.say("the checks fall behind, so the load slows down")
        self._slowed_until = now
        return max(SLOW_GAP_NS, round(SLOWDOWN * SECOND / self.spec.rate) if self.spec.rate else 0)

    # At the end.

    def close(self) -> None:
        with contextlib.closing(self._checks):
            self._finish()

    def _finish(self) -> None:
        """Wait until all epochs are judged, also those that were not closed."""
        if not self._folder.is_long:
            return
        if self._slowed_ns:
            with contextlib.suppress(EnvironmentFailure):
                self._folder.write_json(self._folder.epochs / SLOWED, self._slowed_ns)
        for number, entries in sorted(self.recorder.written.items()):
            self._submit(number, entries // 2)
        self._watcher.step("checking the last epochs")
        while self._checks:
            self._checks.poll(0.5)
            self._watcher.tick()
