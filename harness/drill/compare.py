"""``compare`` for two drills: names the settings that differ, and judges each figure."""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.text import abridged, count, listed
from quorumquake.harness.drill.folder import read_drill
from quorumquake.harness.drill.row_pair import RowPair, payments_of
from quorumquake.harness.drill.shifts import RELEVANT_SHARE, RISK
from quorumquake.harness.drill.verdict import loss_phrase
from quorumquake.reports.document.publish import publish
from quorumquake.reports.drill.comparison import comparison_document
from quorumquake.reports.drill.result import ChangedSetting, ComparedFailure, DrillComparison, DrillResult, DrillSide

_NAMED: Final = 3  # rows in a headline


def compare_drills(
    path_a: str, path_b: str, typed: Mapping[str, Any], page: Path | None, path_upgrade: str | None
) -> ExitCode:
    """Compare two drills, print the result, and write it as a page. Return 1 if B is worse, and 3 if it may be.

    Raises:
        UsageError: a path has no drill, both have the same, or an option is not for drills.
    """
    if path_upgrade or "known" in typed:
        raise UsageError(f"--{'upgrade' if path_upgrade else 'known'} is for comparing runs, not drills")
    a, b = read_drill(Path(path_a)), read_drill(Path(path_b))
    if common := _runs_of(a) & _runs_of(b):
        raise UsageError(f"both {path_a} and {path_b} contain the run {min(common)}")
    comparison = comparison_of(a, b, (path_a, path_b))
    json = comparison if typed.get("format") == "json" else None
    return publish(comparison_document(comparison, page=page), json=json, page=page)


def _runs_of(drill: DrillResult) -> set[Path]:
    return {Path(drill.folder, run.folder).resolve() for repeat in drill.repeats for run in repeat.runs if run.folder}


def comparison_of(a: DrillResult, b: DrillResult, paths: tuple[str, str]) -> DrillComparison:
    """Judge each figure of B against that of A."""
    failures = dict.fromkeys(row.failure for side in (a, b) for row in side.rows)
    judged = _judged(a, b)
    pairs = [RowPair(name, a, b, judged) for name in failures]
    tests = max(1, sum(pair.tests for pair in pairs))
    rows = [pair.compared(tests) for pair in pairs]
    new = [name for name in _anomalies(b) if name not in _anomalies(a)]
    code, clauses = _verdict(rows, new, list(_gaps(a, b, pairs, rows)), b)
    clauses += [f"judged only {listed([*dict.fromkeys([*judged, 'lost'])])}"] if judged else []
    is_undecided = code == ExitCode.UNKNOWN and not _where(rows, "better")
    return DrillComparison(
        code=code,
        headline=("Unknown: " if is_undecided else "") + "; ".join(clauses),
        clauses=clauses,
        a=_side(paths[0], a),
        b=_side(paths[1], b),
        settings=[
            ChangedSetting(name, old, today)
            for name in a.settings | b.settings
            if (old := a.settings.get(name, "")) != (today := b.settings.get(name, ""))
        ],
        rows=rows,
        method=_method(tests),
        notes=list(_notes(a, b, pairs)),
    )


def _judged(a: DrillResult, b: DrillResult) -> list[str]:
    """Return the columns that both drills named in advance; empty for all. A later choice would raise the risk."""
    old, new = (side.settings.get("--judge", "") for side in (a, b))
    return old.split(",") if old and old == new else []


def _anomalies(drill: DrillResult) -> list[str]:
    failed = (repeat for repeat in drill.repeats if repeat.code == ExitCode.ANOMALY)
    return list(dict.fromkeys(name for repeat in failed for name in repeat.anomalies))


def _side(path: str, drill: DrillResult) -> DrillSide:
    return DrillSide(
        path, drill.code, drill.headline, drill.tested, drill.is_simulated, len(drill.repeats), drill.facts, drill.page
    )


def _gaps(a: DrillResult, b: DrillResult, pairs: Sequence[RowPair], rows: Sequence[ComparedFailure]) -> Iterator[str]:
    """Yield a phrase for each reason why B could be worse although no figure shows that."""
    skipped = {pair.failure for pair in pairs if pair.is_skipped}
    if not any(row.columns for row in rows):
        yield "the drills have measured no failure in common"
    elif missing := [row.failure for row in rows if not row.columns and row.failure not in skipped]:
        yield f"not measured in both drills: {_some(missing)}"
    unjudged = [figure for row in rows for figure in row.columns.values() if figure.may_be_worse]
    if repeats := [figure for figure in unjudged if figure.judgement == "more-repeats"]:
        yield f"{count(len(repeats), 'figure')} {'needs' if len(repeats) == 1 else 'need'} more repeats"
    if crowding := next((pair.crowding for pair in pairs if pair.crowding), ""):
        yield f"the machine was crowded ({crowding}), so times were not compared"
    elif others := len(unjudged) - len(repeats):
        yield f"{count(others, 'figure')} could be worse, but cannot be judged"
    for name, side in (("A", a), ("B", b)):
        codes = {side.code, *(run.code for repeat in side.repeats for run in repeat.runs)}
        if codes - {ExitCode.VALID, ExitCode.ANOMALY} or any(row.state == "unknown" for row in side.rows):
            yield f"{name} is incomplete"


def _verdict(
    rows: Sequence[ComparedFailure], new: Sequence[str], gaps: Sequence[str], b: DrillResult
) -> tuple[ExitCode, list[str]]:
    """Return the exit code and the clauses of the headline. ``new`` has the anomalies that only B has."""
    figures = [figure for row in rows for figure in row.columns.values() if figure.judgement != "not-judged"]
    losses = [f"B had {loss}"] if (loss := loss_phrase(b.repeats)) else []
    phrases = [*losses, f"B has {listed(new)}, and A has not"] if new else []
    phrases += [f"B is worse in {where}"] if (where := _where(rows, "worse")) else []
    code = ExitCode.ANOMALY if phrases else ExitCode.UNKNOWN if gaps else ExitCode.VALID
    phrases += [f"B is better in {better}"] if (better := _where(rows, "better")) else []
    phrases += gaps
    if equal := sum(figure.judgement == "equal" for figure in figures):
        phrases.append(f"{equal} of {count(len(figures), 'figure')} {'is' if equal == 1 else 'are'} equal")
    if unknown := sum(figure.judgement == "unknown" and not figure.may_be_worse for figure in figures):
        phrases.append(f"{unknown} cannot be judged")
    if code == ExitCode.VALID and (skipped := [row.failure for row in rows if not row.columns]):
        phrases.append(f"neither drill could have {_some(skipped)}")
    phrases += [] if new else losses
    return code, phrases


def _some(names: Sequence[str]) -> str:
    return listed(abridged(names, _NAMED))


def _where(rows: Sequence[ComparedFailure], judgement: str) -> str:
    """Name the figures with a judgement: ``store-dies (down, failed) and 2 more``."""
    columns = {
        row.failure: [name for name, figure in row.columns.items() if figure.judgement == judgement] for row in rows
    }
    found = [f"{failure} ({', '.join(names)})" for failure, names in columns.items() if names]
    return _some(found) if found else ""


def _method(tests: int) -> list[str]:
    different = (
        f"Worse or better: the exact rank test of Mann and Whitney shows a shift, at a risk of {RISK:.0%} for all"
        f" figures together ({tests} could differ), and the shift is relevant: more than {RELEVANT_SHARE:.0%} of A's"
        " median, and beyond the exactness of the times."
    )
    equal = (
        f"Equal: the same test excludes a relevant shift in each direction, at a risk of {RISK:.0%}. It speaks of the"
        " typical repeat, so also read the ranges."
    )
    rest = (
        "A service that did not return while the fault lasted counts only as a lower bound. A loss in B alone needs no"
        " test."
    )
    return [different, equal, rest]


def _notes(a: DrillResult, b: DrillResult, pairs: Sequence[RowPair]) -> Iterator[str]:
    if a.is_simulated or b.is_simulated:
        which = "Both drills were" if a.is_simulated == b.is_simulated else f"{'A' if a.is_simulated else 'B'} was"
        yield f"{which} simulated: these seconds are a model's, and say nothing of a real TiKV."
    old, new = payments_of(a), payments_of(b)
    if old and new and old != new:
        yield f"The loads differ: A had {old:g} payments a second, and B had {new:g}. That can change every figure."
    if changed := [pair.failure for pair in pairs if pair.has_other_steps]:
        yield f"The steps of {_some(changed)} differ between the drills, so their figures are not judged."
    if other := [pair for pair in pairs if pair.has_other_length and not pair.has_other_steps]:
        old, new = other[0].lengths
        yield (
            f"The failure times differ: {other[0].failure} lasted {old:.0f} s in A and {new:.0f} s in B, so figures"
            " that depend on that are not judged. Give both drills the same --failure-time."
        )
    for name, side in (("A", a), ("B", b)):
        if side.code != ExitCode.VALID:
            yield f"{name} did not pass: {side.headline}."
        tables = [repeat.table for repeat in side.repeats if repeat.table]
        remarks = [text for table in tables for text in table.remarks]
        if remarks or any(row.remarks for table in tables for row in table.rows):
            yield f"{name} has remarks beside its figures; read them on its page, {side.page}."
