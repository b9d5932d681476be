"""Ends a run on real servers soon after its main phase, if an anomaly is certain.

A cluster that a bug has destroyed answers no final read, and no fault of it can be shown to be undone. All those
attempts would take many minutes, and could not change the verdict.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from typing import Final

from quorumquake.checkers.server_exits import SERVERS
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import GAVE_UP
from quorumquake.harness.core.generators import Modified, NextOp, is_taken
from quorumquake.harness.core.interfaces import Context, Generator
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Results

PATIENCE_S: Final = 45.0  # after the main phase; elections and the locks of dead clients take up to 40 s
HEAL_S: Final = 10.0  # for the faults of a cluster that is removed afterwards
_LOOK_S: Final = 5.0  # between two checks, and ten times as long as the last one took


class GiveUp:
    """Watches the phases after the main phase.

    Args:
        spec: that of the run.
        judge: judges the run so far, with its known anomalies.

    Attributes:
        reason: why the run must end now; empty if it need not.
    """

    def __init__(self, spec: RunSpec, judge: Callable[[], Results]) -> None:
        self._spec, self._judge = spec, judge
        self._main_ended = self._next_look = math.inf  # in seconds of the monotonic clock
        self.reason = ""

    def after(self, main: Generator) -> Generator:
        """Return the main phase, and count from its end."""
        last_ns = self._spec.time_limit_ns

        def next_op(ctx: Context) -> NextOp:
            nonlocal last_ns
            answer = main.next(ctx)
            if is_taken(answer, ctx):
                last_ns = max(last_ns, ctx.time)
            elif answer is None:  # it is asked late if all threads hang
                self._main_ended = time.monotonic() - max(ctx.time - last_ns, 0) / SECOND
                self._next_look = self._main_ended + PATIENCE_S
            return answer

        return Modified(main, next_op)

    def tick(self) -> None:
        """Judge the run if that is due."""
        if self.reason or (began := time.monotonic()) < self._next_look:
            return
        if self.is_certain():
            waited = f"{began - self._main_ended:.0f} s after the main phase"
            self.reason = f"{GAVE_UP} {waited}, because an anomaly was certain"
        now = time.monotonic()
        self._next_look = now + _LOOK_S + 10 * (now - began)

    def is_certain(self) -> bool:
        """Whether the run has an anomaly that it does not accept, and that no further read can excuse.

        Readbacks can still show that tikv-client has caused those of the clients.
        """
        try:
            verdicts = self._judge().verdicts
        except Exception:  # noqa: BLE001 (the check after the run decides)
            return False
        may_be_excused = self._spec.client == "tikv-client"
        return any(each.valid is False and (each.checker == SERVERS or not may_be_excused) for each in verdicts)
