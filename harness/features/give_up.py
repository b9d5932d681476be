"""Ends a run on real servers soon after its main phase, if an anomaly is certain.

A cluster that a bug has destroyed answers no final read, and no fault of it can be shown to be undone. All those
attempts would take many minutes, and could not change the verdict.
"""

import math
from typing import Final

from quorumquake.harness.check.one_history import Check
from quorumquake.harness.check.whole_run import has_certain_anomaly
from quorumquake.harness.config.capabilities.stalls import StallOptions
from quorumquake.harness.core.errors import EarlyStop
from quorumquake.harness.core.generators import Modified, NextOp, is_taken
from quorumquake.harness.core.interfaces import Context, Generator
from quorumquake.harness.core.op import NEMESIS, SETTLE, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.feature import Feature, Phase, StopMode
from quorumquake.harness.features.fail_fast import FailFast
from quorumquake.harness.history.fault_rows import Setup
from quorumquake.harness.history.fault_table import needs_setup
from quorumquake.harness.system import machine_clock

PATIENCE_S: Final = 45.0  # after the main phase; elections and the locks of dead clients take up to 40 s
_LOOK_S: Final = 5.0  # between two checks, at least
_PAUSE_FACTOR: Final = 10  # times the duration of the last check is added, because a check blocks the run


class GiveUp(Feature):
    """Aborts a run on real servers whose phases after the main phase drag on although an anomaly is certain."""

    after = (FailFast,)  # it must see the end of all that belongs to the main phase

    def join(self) -> bool:
        self._main_ended = self._next_look = math.inf  # in seconds of the monotonic clock
        return self.run.workers is not None

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        """Return ``generator``; for the main phase, wrapped to record its end and schedule a check for anomalies."""
        last_ns = self.spec.time_limit_ns

        def next_op(ctx: Context) -> NextOp:
            nonlocal last_ns
            answer = generator.next(ctx)
            if is_taken(answer, ctx):
                last_ns = max(last_ns, ctx.time)
            elif answer is None:  # it is asked late if all threads hang
                self._main_ended = machine_clock.monotonic() - max(ctx.time - last_ns, 0) / SECOND
                self._next_look = self._main_ended + PATIENCE_S
            return answer

        return Modified(generator, next_op) if phase == "main" else generator

    def observe(self, op: Op) -> None:
        """Let ``settle`` finish in a run that looks for stalls, or one stall would hide the next. It has a limit."""
        if (
            op.f == SETTLE
            and op.process == NEMESIS
            and (StallOptions.read(self.spec).probes or needs_setup(self.spec.nemesis, Setup.PROBES))
        ):
            self._next_look = math.inf

    def tick(self, recorded_until: int) -> None:
        """If a check is due, check the history so far, and abort the run if an anomaly is certain."""
        run, began = self.run, machine_clock.monotonic()
        if run.is_stopping(StopMode.ABORT) or run.folder is None or began < self._next_look:
            return
        if has_certain_anomaly(Check(run.features), run.folder):
            waited = f"{began - self._main_ended:.0f} s after the main phase"
            run.stop(
                StopMode.ABORT, EarlyStop(f"the run gave up its final reads {waited}, because an anomaly was certain")
            )
        now = machine_clock.monotonic()
        self._next_look = now + _LOOK_S + _PAUSE_FACTOR * (now - began)
