"""What a gate adds to the outcomes of its runs: the runs that its budget has dropped, and its stored result."""

import os
import secrets
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path

from msgspec.structs import replace

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode
from quorumquake.harness.core.text import count
from quorumquake.harness.gate.file import GateFile
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.reports.campaigns.many_runs import outcomes_headline
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.document.publish import try_writing
from quorumquake.reports.gate.result import GATES, SUFFIX, GateEntry, GateResult
from quorumquake.reports.terminal.first_screen import some_of


def dropped_by_budget(gate: GateFile, rounds: Sequence[Mapping[str, RunSpec]], done: int) -> dict[str, RunOutcome]:
    """Return the entry ``budget`` if only the first ``done`` repetitions ran.

    The entry is unknown if the file asked for a dropped run, by ``seeds`` or by the ``repeat`` of a drill.
    """
    dropped = {name: spec for specs in rounds[done:] for name, spec in specs.items()}
    if not dropped:
        return {}
    is_named = gate.seeds is not None or any(spec.drill for spec in dropped.values())
    seeds = list(dict.fromkeys(str(spec.seed) for spec in dropped.values()))
    allowed = f"The budget of {gate.budget} allowed {count(done, 'repetition')} of {len(rounds)}"
    summary = f"{allowed}, and dropped {some_of(seeds, 'seeds ' if seeds[1:] else 'seed ')}."
    headline = f"{'Unknown: the' if is_named else 'The'} budget dropped {count(len(dropped), 'run')}"
    code = ExitCode.UNKNOWN if is_named else ExitCode.VALID
    return {"budget": RunOutcome(code, "", headline, summary, dropped=list(dropped))}


class StoredGate:
    """The file with a gate's result below ``out``. It says "unknown" at first, in case the gate is killed.

    Raises:
        EnvironmentFailure: the file cannot be written.
    """

    def __init__(self, out: Path, file: Path, tested: str, limits: list[str]) -> None:
        stamp = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ")
        self._out = out
        self._path = out / GATES / f"{stamp}-{secrets.token_hex(2)}{SUFFIX}"
        self._result = GateResult(str(file), ExitCode.UNKNOWN, "The gate has not ended", tested, limits)
        try:
            self._path.parent.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            raise EnvironmentFailure(f"cannot make a folder in {out}: {error.strerror}") from None
        RunFolder.write_json(self._path, self._result)

    def conclude(self, outcomes: Mapping[str, RunOutcome], code: ExitCode) -> ExitCode:
        """Store the outcomes. Return ``code``, or at least ENVIRONMENT if that fails."""
        entries = [
            GateEntry(
                name, outcome.verdict, outcome.headline, outcome.summary, outcome.folder and self._below(outcome.folder)
            )
            for name, outcome in outcomes.items()
        ]
        result = replace(self._result, code=code, headline=outcomes_headline(outcomes), entries=entries)
        return try_writing(lambda: RunFolder.write_json(self._path, result), code)

    def _below(self, folder: str) -> str:
        return os.path.relpath(folder, self._out)
