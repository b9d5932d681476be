"""Stops a run at its first anomaly."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from quorumquake.harness.core.generators import Modified, NextOp, later
from quorumquake.harness.core.interfaces import Context, Generator, Streaming
from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.verdict import Anomaly

CHECK_EVERY_NS: Final = 3 * SECOND
MOST_UNCHECKED_NS: Final = 4_500 * MILLISECOND  # the docs promise 5 s; the rest is for a client process to begin
_POLL_NS: Final = 100 * MILLISECOND


class FailFast:
    """Checks a history while it is recorded, for ``--fail-fast``. Without ``make_checker`` it finds nothing.

    ``reason`` says in a sentence why it stopped the run, or why it gave up.
    """

    def __init__(self, make_checker: Callable[[], Streaming] | None) -> None:
        self._make_checker = make_checker
        self._is_found = False
        self._checked_until = 0
        self._unsettled: dict[int, Callable[[], None]] = {}  # settles each epoch that has new completions
        self.reason = ""

    def observer(self, epoch: int = 0) -> Callable[[Op], None]:
        """Return the function that checks the next entry of a history. Each epoch has a history of its own."""
        checker = self._make_checker and self._make_checker()

        def call(method: str, *arguments: Any) -> None:
            nonlocal checker
            if checker is None or self._is_found:
                return
            try:
                getattr(checker, method)(*arguments)
            except Exception as error:  # noqa: BLE001 (the check after the run decides)
                checker = None
                self.reason = f"--fail-fast gave up: {type(error).__name__}: {error}"
                return
            if checker.violation is not None:
                self.stop_at(checker.violation, epoch)

        def settle() -> None:
            call("settle")

        def observe(op: Op) -> None:
            if checker is not None:
                call("observe", op)
                if op.type != INVOKE and type(op.process) is int and hasattr(checker, "settle"):
                    self._unsettled[epoch] = settle

        return observe

    def recorded_until(self, time: int) -> None:
        """Take note that the history is complete until this time. Now and then, check also blocks that are not full."""
        if time >= self._checked_until + CHECK_EVERY_NS:
            unsettled, self._unsettled, self._checked_until = self._unsettled, {}, time
            for _, settle in sorted(unsettled.items()):
                settle()

    def paced(self, generator: Generator) -> Generator:
        """Start no operation after an anomaly, nor while the check is behind.

        That happens if a client process is frozen: the sequencer then holds back the completions of all others.
        """

        def next_op(ctx: Context) -> NextOp:
            is_held = self._is_found or ctx.time > self._checked_until + MOST_UNCHECKED_NS
            return later(ctx, ctx.time + _POLL_NS) if is_held else generator.next(ctx)

        return generator if self._make_checker is None else Modified(generator, next_op)

    def stop_at(self, anomaly: Anomaly, epoch: int = 0) -> None:
        """Take an anomaly."""
        if self._make_checker is not None and not self._is_found:
            self._is_found = True
            self.reason = f"--fail-fast stopped the run{f' in epoch {epoch}' if epoch else ''}: {anomaly.explanation}"

    def found(self) -> bool:
        """Whether there is an anomaly."""
        return self._is_found
