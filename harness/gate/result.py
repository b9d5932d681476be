"""The suite of a gate, which stores its result beside its runs."""

import os
import secrets
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from quorumquake.harness.campaigns.suite import Outputs, Suite
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.reports.campaigns.suite import SuiteResult
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.document.publish import try_writing
from quorumquake.reports.gate.result import GATES, SUFFIX, GateEntry, GateResult


@dataclass(kw_only=True)
class StoredGate(Suite):
    """A suite that stores its result below ``out``. That says "unknown" at first, in case the gate is killed.

    Attributes:
        file: the gate file, as the user named it.
        limits: its limits, as the user wrote them.
    """

    file: Path
    out: Path
    limits: list[str]
    _path: Path = field(init=False)

    def open(self) -> None:
        """Store the unknown result, and open the parts."""
        stamp = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ")
        self._path = self.out / GATES / f"{stamp}-{secrets.token_hex(2)}{SUFFIX}"
        with EnvironmentFailure.wrapping(OSError, f"cannot make a folder in {self.out}"):
            self._path.parent.mkdir(parents=True, exist_ok=True)
        self._store(ExitCode.UNKNOWN, "The gate has not ended", [])
        super().open()

    def publish(self, result: SuiteResult, outputs: Outputs) -> ExitCode:
        """Publish the result, and store it. The exit code is at least ENVIRONMENT if that fails."""
        code = super().publish(result, outputs)
        entries = [self._entry(name, outcome) for name, outcome in result.outcomes.items()]
        return try_writing(lambda: self._store(code, result.headline, entries), code)

    def _entry(self, name: str, outcome: RunOutcome) -> GateEntry:
        folder = outcome.folder and os.path.relpath(outcome.folder, self.out)
        return GateEntry(name, outcome.verdict, outcome.headline, outcome.summary, folder)

    def _store(self, code: ExitCode, headline: str, entries: list[GateEntry]) -> None:
        RunFolder.write_json(self._path, GateResult(str(self.file), code, headline, self.tested, self.limits, entries))
