"""Stops a run at its first anomaly."""

from __future__ import annotations

from collections.abc import Callable

from quorumquake.harness.core.interfaces import Streaming
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.verdict import Anomaly


class FailFast:
    """Checks a history while it is recorded, for ``--fail-fast``. Without ``make_checker`` it finds nothing.

    ``reason`` says in a sentence why it stopped the run, or why it gave up.
    """

    def __init__(self, make_checker: Callable[[], Streaming] | None) -> None:
        self._make_checker = make_checker
        self._is_found = False
        self.reason = ""

    def observer(self, epoch: int = 0) -> Callable[[Op], None]:
        """Return the function that checks the next entry of a history. Each epoch has a history of its own."""
        checker = self._make_checker and self._make_checker()

        def observe(op: Op) -> None:
            nonlocal checker
            if checker is None or self._is_found:
                return
            try:
                checker.observe(op)
            except Exception as error:  # noqa: BLE001 (the check after the run decides)
                checker = None
                self.reason = f"--fail-fast gave up: {type(error).__name__}: {error}"
                return
            if checker.violation is not None:
                self.stop_at(checker.violation, epoch)

        return observe

    def stop_at(self, anomaly: Anomaly, epoch: int = 0) -> None:
        """Take an anomaly."""
        if self._make_checker is not None and not self._is_found:
            self._is_found = True
            self.reason = f"--fail-fast stopped the run{f' in epoch {epoch}' if epoch else ''}: {anomaly.explanation}"

    def found(self) -> bool:
        """Whether there is an anomaly."""
        return self._is_found
