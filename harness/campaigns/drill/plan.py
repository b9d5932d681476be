"""A drill with its repeats and its limits, from its options to its files. The command and a gate both use it."""

from __future__ import annotations

import dataclasses
import itertools
import secrets
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.harness.campaigns.drill.folder import repeat_of, result_of, settings_in_files
from quorumquake.harness.campaigns.drill.limits import DrillLimit
from quorumquake.harness.campaigns.drill.parts import joined, parts_of
from quorumquake.harness.campaigns.output_files import try_writing
from quorumquake.harness.config.command_options import OF_DRILLS_RUNS
from quorumquake.harness.core.disasters import ALL_DISASTERS
from quorumquake.harness.core.drill_table import FAILURES
from quorumquake.harness.core.errors import ExitCode, UsageError, require_names, worst_code
from quorumquake.harness.core.text import count
from quorumquake.harness.history.run_folder import REPORT, RunFolder, make_latest_beside
from quorumquake.harness.outcomes.drill import DRILL_RESULT, DrillResult
from quorumquake.harness.outcomes.trial import RunOutcome
from quorumquake.harness.run.plan import spec_of
from quorumquake.nemesis.registry import ALL
from quorumquake.reports.drill.page import write_drill_page

WORKLOAD: Final = "payments"


class PlannedDrill:
    """The runs of one drill. Nothing is written before ``open_folder``.

    Args:
        options: those of the command, by name.
        limits: what each repeat must keep.
        release: what it tests, if a gate has several drills.

    Attributes:
        name: its name among the outcomes of a gate.
        specs: the runs of all repeats, by their names.
        parts: the runs of the first repeat. Each disaster has one of its own.
        repeats: their number.

    Raises:
        UsageError: a name or a value is wrong.
    """

    def __init__(self, options: Mapping[str, Any], limits: Sequence[DrillLimit], release: str = "") -> None:
        failures = options.get("only", (ALL,))
        if not failures:
            raise UsageError("a drill needs at least one failure; leave out `only` for the default list")
        require_names("failure", failures, [*FAILURES, ALL, ALL_DISASTERS])
        of_runs = {name: value for name, value in options.items() if name in OF_DRILLS_RUNS}
        seed = of_runs.setdefault("seed", secrets.randbits(32))
        self.name = ", ".join(filter(None, ("drill", release)))
        self.limits = limits
        self.repeats: int = options.get("repeat", 1)
        parts = parts_of(failures, of_runs)
        self.specs = {
            ", ".join((self.name, *(part["drill"] if parts[1:] else ()), f"seed {each}")): spec_of(
                WORKLOAD, part | {"seed": each}, {}
            )
            for each in range(seed, seed + self.repeats)
            for part in parts
        }
        self.parts = list(self.specs.values())[: len(parts)]
        self.first = self.parts[0]
        self._of_files = settings_in_files(self.first)
        self._folder = Path()

    def open_folder(self) -> Path:
        """Create the folder of the drill, and let the runs record into it."""
        self._folder = RunFolder.create(Path(self.first.out), "drill", f"seed{self.first.seed}").path
        self.specs = {name: dataclasses.replace(spec, out=str(self._folder)) for name, spec in self.specs.items()}
        return self._folder

    def conclude(self, outcomes: Mapping[str, RunOutcome]) -> DrillResult:
        """Judge the repeats that are among these outcomes, and write ``drill.json`` and the page."""
        ended = [(spec.seed, outcomes[name]) for name, spec in self.specs.items() if name in outcomes]
        begun = [(seed, each) for seed, each in ended if each.folder or each.code != ExitCode.INTERRUPTED]
        runs = [repeat_of(seed, outcome, self._folder) for seed, outcome in begun or ended[:1]]
        planned = [part.drill or () for part in self.parts]
        repeats = [joined(list(own), planned) for _, own in itertools.groupby(runs, lambda run: run.seed)]
        result = result_of(self.parts, repeats, self._folder / REPORT, self.limits, self._of_files)
        done = f"{len(begun)} of {count(len(self.specs), 'run' if self.parts[1:] else 'repeat')}"
        if len(begun) < len(ended) and worst_code([result.code, ExitCode.INTERRUPTED]) == ExitCode.INTERRUPTED:
            result = replace(result, code=ExitCode.INTERRUPTED, headline=f"The drill was interrupted; {done} began")
        elif len(begun) < len(self.specs):
            result = replace(result, notes=[f"Only {done} began."])

        def write() -> None:
            RunFolder.write_json(self._folder / DRILL_RESULT, result)
            make_latest_beside(self._folder)
            write_drill_page(result, Path(result.page))

        return replace(result, code=try_writing(write, result.code))


def as_outcome(result: DrillResult) -> RunOutcome:
    """Return the table of a drill as an entry beside the outcomes of runs."""
    unmet = [each for each in result.limits if each.verdict != "holds"]
    reasons = {each.text: f"{each.text}, but {each.why}" for each in unmet}
    has_anomaly = any(each.code == ExitCode.ANOMALY for each in result.repeats)
    return RunOutcome(
        result.code,
        result.folder,
        result.headline,
        ". ".join(reasons.values()) or result.headline,
        broken_limits=[reasons[each.text] for each in unmet if each.verdict == "broken" and not has_anomaly],
        drill=result,
    )
