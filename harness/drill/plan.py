"""A drill with its repeats and its limits, from its options to its files. The command and a gate both use it."""

import contextlib
import dataclasses
import secrets
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.config.command_options import OF_DRILLS_RUNS
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError, require_names
from quorumquake.harness.drill.failures import default_rows
from quorumquake.harness.drill.folder import runs_in, write_drill
from quorumquake.harness.drill.limits import DrillLimit
from quorumquake.harness.drill.parts import parts_of
from quorumquake.harness.drill.result import planned_result, repeat_of, settings_in_files, with_runs
from quorumquake.harness.drill.row_files import read_rows
from quorumquake.harness.history.run_folder import REPORT, RunFolder, make_latest_beside
from quorumquake.harness.records.drill.disasters import ALL_DISASTERS
from quorumquake.harness.records.drill.table import FAILURES
from quorumquake.harness.records.drill.written import WrittenRow
from quorumquake.harness.run.plan import spec_of
from quorumquake.nemesis.registry import ALL
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.document.publish import try_writing
from quorumquake.reports.drill.columns import COLUMNS
from quorumquake.reports.drill.in_suite import DrillConclusion
from quorumquake.reports.drill.result import DRILL_RESULT, WORKLOAD, DrillResult


class PlannedDrill:
    """The runs of one drill. Nothing is written before ``open_folder``.

    Args:
        options: the options of the command, by name. ``scenario`` has the paths of files that are rows.
        limits: what each repeat must keep.
        release: the release that the drill tests, if a gate has several drills.

    Attributes:
        name: its name among the outcomes of a gate.
        specs: the runs of all repeats, by their names.
        parts: the runs of the first repeat. Each disaster has one of its own.
        repeats: the number of repeats.
        against: side A, if this drill is side B of ``--versus``.
        notes: what the plan must say about the files, or about that comparison.

    Raises:
        UsageError: a name or a value is wrong.
    """

    def __init__(self, options: Mapping[str, Any], limits: Sequence[DrillLimit], release: str = "") -> None:
        files = read_rows(options.get("scenario", ()), options)
        options, failures = files.options, _names_of_rows(options, files.rows, limits)
        judged = options.get("judge", ())
        require_names("column", judged, COLUMNS)
        of_runs = {name: value for name, value in options.items() if name in OF_DRILLS_RUNS}
        seed = of_runs.setdefault("seed", secrets.randbits(32))
        self.name = ", ".join(filter(None, ("drill", release)))
        self.limits = limits
        self.repeats: int = options.get("repeat", 1)
        parts = parts_of(failures, of_runs)
        self.specs = {
            ", ".join((self.name, *(part["drill"] if parts[1:] else ()), f"seed {run_seed}")): dataclasses.replace(
                spec_of(WORKLOAD, part | {"seed": run_seed}, {}),
                rows=tuple(row for row in files.rows if row.name in part["drill"]),
            )
            for run_seed in range(seed, seed + self.repeats)
            for part in parts
        }
        self.parts = list(self.specs.values())[: len(parts)]
        self.first = self.parts[0]
        self.against: PlannedDrill | None = None
        self.notes = files.notes
        in_order = ",".join(column for column in COLUMNS if column in judged)
        self._settings = settings_in_files(self.first) | ({"--judge": in_order} if judged else {})
        self._folder = Path()

    def runs_by_repeat(self) -> list[dict[str, RunSpec]]:
        """Return the runs of each repeat, by their names."""
        repeats: dict[int, dict[str, RunSpec]] = {}
        for name, spec in self.specs.items():
            repeats.setdefault(spec.seed, {})[name] = spec
        return list(repeats.values())

    def open_folder(self) -> Path:
        """Create the folder of the drill with its plan, point ``latest`` to it, and let the runs record into it."""
        self._folder = RunFolder.create(Path(self.first.out), "drill", f"seed{self.first.seed}").path
        make_latest_beside(self._folder)
        self.specs = {name: dataclasses.replace(spec, out=str(self._folder)) for name, spec in self.specs.items()}
        RunFolder.write_json(self._folder / DRILL_RESULT, self._result({}, has_ended=False))
        return self._folder

    def save(self, outcomes: Mapping[str, RunOutcome]) -> None:
        """Write ``drill.json`` for the runs that have ended so far. If that fails, ``conclude`` reports it."""
        with contextlib.suppress(EnvironmentFailure):
            RunFolder.write_json(self._folder / DRILL_RESULT, self._result(outcomes, has_ended=False))

    def conclude(self, outcomes: Mapping[str, RunOutcome], *, has_ended: bool = True) -> DrillResult:
        """Judge the repeats that are among these outcomes, and write ``drill.json`` and the page."""
        result = self._result(outcomes, has_ended=has_ended)
        return replace(result, code=try_writing(lambda: write_drill(result), result.code))

    def _result(self, outcomes: Mapping[str, RunOutcome], *, has_ended: bool) -> DrillResult:
        plan = planned_result(self.parts, self._folder / REPORT, self._settings, self.repeats)
        folders = runs_in(self._folder)
        runs = []
        for name, spec in self.specs.items():
            if outcome := outcomes.get(name):
                if not outcome.folder and (run := folders.get((spec.seed, tuple(RowOptions.read(spec).drill or ())))):
                    outcome = replace(outcome, folder=str(run.path))  # its process was killed before it answered
                runs.append(repeat_of(spec.seed, outcome, self._folder))
        return with_runs(replace(plan, has_ended=has_ended), runs or plan.repeats, self.limits)


def _names_of_rows(options: Mapping[str, Any], files: Sequence[WrittenRow], limits: Sequence[DrillLimit]) -> list[str]:
    """Return the rows that ``only`` and the files name. Raise a UsageError if they or a limit name an unknown row."""
    own, of_files = options.get("only", () if files else (ALL,)), [row.name for row in files]
    if not own and not files:
        raise UsageError("a drill needs at least one failure; leave out `only` for the default list")
    usual = default_rows(with_tidb=bool(options.get("tidb"))) if ALL in own else ()
    if twice := [name for name in of_files if name in own or name in usual]:
        raise UsageError(f"two rows would have the name {twice[0]}: rename its file, or leave it out of `only`")
    require_names("failure", own, [*FAILURES, ALL, ALL_DISASTERS])
    for limit in limits:
        require_names("failure", filter(None, [limit.failure]), [*FAILURES, *of_files], f"the limit {limit.text!r}: ")
    return [*own, *of_files]


def as_outcome(result: DrillResult) -> DrillConclusion:
    """Return the table of a drill as an entry beside the outcomes of runs."""
    unmet = [limit for limit in result.limits if limit.verdict != "holds"]
    reasons = {limit.text: f"{limit.text}, but {limit.why}" for limit in unmet}
    has_anomaly = any(repeat.code == ExitCode.ANOMALY for repeat in result.repeats)
    return DrillConclusion(
        result.code,
        result.folder,
        result.headline,
        ". ".join(reasons.values()) or result.headline,
        broken_limits=[reasons[limit.text] for limit in unmet if limit.verdict == "broken" and not has_anomaly],
        drill=result,
    )
