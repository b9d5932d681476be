"""Checks the history of a run again and again while it grows, within a small share of one core."""

import asyncio
import contextlib
from typing import Final

import msgspec

from quorumquake.harness.check.background import BackgroundChecks, EpochJob, EpochOutcome
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.feature import Features
from quorumquake.harness.history.run_folder import RunFolder

LEAST_PAUSE_S: Final = 3.0
PAUSE_FACTOR: Final = 20  # times the CPU time of the last check, so that the checks take 5 % of a core
_POLL_S: Final = 0.2


class EarlyCheck:
    """Runs the checkers of the workload in a child process, so that no operation waits for them.

    Attributes:
        grown: the epochs with entries that no check has seen; the caller adds to it.
        found: the first anomalies; the caller may add some that were detected in another way.
    """

    def __init__(self, folder: RunFolder, features: Features) -> None:
        self._checks = BackgroundChecks(folder, features)
        self._due_s = 0.0
        self._epoch = 0
        self.grown: set[int] = set()
        self.found: list[Anomaly] = []

    async def wait_for_anomaly(self) -> None:
        """Check until ``found`` has an anomaly. A check that fails is skipped: the one after the run decides."""
        self._pause(0)
        with contextlib.closing(self._checks):
            while not self.found:
                await asyncio.sleep(_POLL_S)
                if self.grown and not self._checks and asyncio.get_running_loop().time() >= self._due_s:
                    self._epoch = min(self.grown)
                    self.grown.remove(self._epoch)
                    self._checks.submit(EpochJob(self._epoch, is_sealed=False), self._on_outcome)
                self._checks.poll()

    def _on_outcome(self, outcome: EpochOutcome) -> None:
        self.found += [msgspec.structs.replace(anomaly, epoch=self._epoch) for anomaly in outcome.anomalies]
        self._pause(LEAST_PAUSE_S if outcome.error else outcome.took_s)  # after an error, a new process must start

    def _pause(self, cpu_s: float) -> None:
        self._due_s = asyncio.get_running_loop().time() + max(LEAST_PAUSE_S, PAUSE_FACTOR * cpu_s)
