"""``--versus``: plans two drills that differ in some settings, and compares them."""

import secrets
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.harness.campaigns.fair_sides import for_both_sides
from quorumquake.harness.config.given_options import cluster_in
from quorumquake.harness.config.options import RUN
from quorumquake.harness.config.server_settings import read_settings_list
from quorumquake.harness.core.errors import ExitCode, UsageError, worst_code
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.drill.compare import comparison_of
from quorumquake.harness.drill.limits import DrillLimit
from quorumquake.harness.drill.plan import PlannedDrill, as_outcome
from quorumquake.harness.drill.row_files import read_rows
from quorumquake.harness.drill.row_pair import most_tests
from quorumquake.harness.drill.shifts import repeats_for_a_shift
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.plan import plan_run
from quorumquake.nemesis.drill import PlannedFailure
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.document.publish import try_writing, write_page
from quorumquake.reports.drill.comparison import comparison_document
from quorumquake.reports.drill.in_suite import DrillConclusion, SidesConclusion
from quorumquake.reports.drill.result import DrillComparison, DrillResult

COMPARISON_PAGE: Final = "comparison.html"  # both are in the folder of side B
COMPARISON_RESULT: Final = "comparison.json"
_NO_FAILURE: Final = (ExitCode.VALID, ExitCode.UNKNOWN, ExitCode.INTERRUPTED)


def plan_sides(options: Mapping[str, Any], limits: Sequence[DrillLimit], release: str = "") -> list[PlannedDrill]:
    """Return the drill with these options; with ``versus``, side A and side B.

    The arguments are those of ``PlannedDrill``. Raises UsageError.
    """
    if "versus" not in options:
        return [PlannedDrill(options, limits, release)]
    options = read_rows(options.get("scenario", ()), options).options  # a file may name the cluster, or settings
    cluster = cluster_in(options)
    if not cluster.new_servers and not cluster.simulated:
        raise UsageError("--versus starts a new cluster for each run, so it needs --cluster docker")
    of_a = {"seed": secrets.randbits(32), **options, **for_both_sides(options)}
    of_b = of_a | {"set": read_settings_list([*options.get("set", ()), *options["versus"]])}
    rows_a = _planned_rows(of_a)
    with UsageError.at("side B of --versus"):
        rows_b = _planned_rows(of_b)

    tests = most_tests([row.name for row in rows_a], options.get("judge", ()))
    repeats = options.get("repeat") or repeats_for_a_shift(tests)
    common: dict[str, Any] = {"repeat": repeats}
    notes = list(_notes_on_repeats(repeats, tests))
    if seconds := _common_length_s(rows_a, rows_b):
        common["failure-time"] = seconds
        notes.append(
            f"the timers of the sides would give the faults other lengths, so both get --failure-time {seconds:g}"
        )
    if options.get("set", ()) == of_b["set"]:
        notes.append("both sides have the same settings, so any difference between them is chance")

    def side(name: str, own: Mapping[str, Any]) -> PlannedDrill:
        out = Path(options.get("out", RUN["out"].default), name.lower())
        return PlannedDrill({**own, **common, "out": str(out)}, limits, ", ".join(filter(None, (release, name))))

    a = side("A", of_a)
    b = side("B", of_b | {"seed": of_a["seed"] + repeats})  # the rank test needs independent runs
    b.against, b.notes = a, notes
    return [a, b]


def _planned_rows(options: Mapping[str, Any]) -> list[PlannedFailure]:
    """Return the rows that a side will run."""
    drills = (plan_run(spec).schedule.drill for spec in PlannedDrill(options, ()).parts)
    return [row for drill in drills if drill for row in drill.rows if not row.why_not]


def _common_length_s(a: Sequence[PlannedFailure], b: Sequence[PlannedFailure]) -> float:
    """Return the longest scaled fault of both sides if their timers give any fault two lengths; otherwise 0."""
    old, new = ([(row.duration, row.lines) for row in rows if row.scaled] for rows in (a, b))
    return 0 if old == new else max(duration for duration, _ in (*old, *new)) / SECOND


def _notes_on_repeats(repeats: int, tests: int) -> Iterator[str]:
    fewest, safe = repeats_for_a_shift(tests), repeats_for_a_shift(tests, odd=1)
    fewer = ", or fewer figures with --judge" if tests > 1 else ""
    if repeats < fewest:
        yield f"warning: the repeats are too few to call any figure better or worse; give --repeat {fewest}{fewer}"
    elif repeats < safe:
        yield f"one outlier can prevent a judgement; to rule that out, give --repeat {safe}{fewer}"


def conclude_drills(
    drills: Sequence[PlannedDrill], outcomes: Mapping[str, RunOutcome]
) -> dict[str, DrillConclusion | SidesConclusion]:
    """Judge each drill by its runs among the outcomes. Return an entry for each table and each comparison, by name."""
    results = {drill.name: drill.conclude(outcomes) for drill in drills}
    entries: dict[str, DrillConclusion | SidesConclusion] = {
        name: as_outcome(result) for name, result in results.items()
    }
    for drill in drills:
        if drill.against:
            entries[f"{drill.name} against A"] = _compared_entry(results[drill.against.name], results[drill.name])
    return entries


def _compared_entry(a: DrillResult, b: DrillResult) -> SidesConclusion:
    """Return the comparison as an entry beside the outcomes of runs. A worse B is a broken limit, not an anomaly."""
    comparison = _conclude_sides(a, b)
    has_anomaly = any(repeat.code == ExitCode.ANOMALY for repeat in (*a.repeats, *b.repeats))
    words = comparison.headline
    broken = [words] if comparison.code == ExitCode.ANOMALY and not has_anomaly else []
    return SidesConclusion(comparison.code, "", words, words, broken_limits=broken, comparison=comparison)


def _conclude_sides(a: DrillResult, b: DrillResult) -> DrillComparison:
    """Compare the sides, and write the result. Unlike ``compare``, it also fails if a side has failed by itself."""
    comparison = comparison_of(a, b, (a.folder, b.folder))
    phrases = [f"Side {name}: {side.headline}" for name, side in (("A", a), ("B", b)) if side.code not in _NO_FAILURE]
    phrases += ["The drill was interrupted"] if ExitCode.INTERRUPTED in (a.code, b.code) else []
    clauses = [*phrases, *comparison.clauses]
    comparison = replace(
        comparison,
        code=worst_code([comparison.code, a.code, b.code]),
        headline="; ".join(clauses) if phrases else comparison.headline,
        clauses=clauses,
        page=str(Path(b.folder, COMPARISON_PAGE)),
    )

    def write() -> None:
        RunFolder.write_json(Path(b.folder, COMPARISON_RESULT), comparison)
        write_page(comparison_document(comparison), Path(comparison.page))

    return replace(comparison, code=try_writing(write, comparison.code))
