"""``compare`` for two drills: names the settings that differ, and judges each figure."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from statistics import median
from typing import Any, Final

from quorumquake.harness.campaigns.output_files import try_writing
from quorumquake.harness.config.command_options import MOST_REPEATS
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.drill.folder import read_drill
from quorumquake.harness.drill.rank_test import RELEVANT_SHARE, RISK, Tested, judge_shift
from quorumquake.harness.drill.verdict import loss_phrase
from quorumquake.harness.records.drill.table import Row
from quorumquake.reports.drill.comparison import comparison_text, write_comparison_page
from quorumquake.reports.drill.result import (
    COLUMNS,
    ChangedSetting,
    ComparedFailure,
    ComparedFigure,
    DrillComparison,
    DrillResult,
    DrillSide,
    Figure,
    Judgement,
    Summary,
    Unit,
)
from quorumquake.reports.drill.summary import amount_words, figures_of, rows_of, summary_of
from quorumquake.reports.terminal.console import as_json, show

# A smaller difference is never relevant. Every loss of B is relevant, unless A has lost transfers too.
_FLOORS: Final = {"in-doubt": 5.0, "down": 1.0, "reads-down": 1.0, "failed": 0.02, "slow": 0.02, "whole-again": 2.0}
_FLOORS["failed-after"] = 0.05  # ten seconds have few payments
_FLOOR_OF_LOSS: Final = 5.0
_GROW_WITH_LOAD: Final = ("lost", "in-doubt")
_GROW_WITH_TIME: Final = ("in-doubt", "failed", "slow", "whole-again", "failed-after")
_OWN_LENGTH: Final = ("rolling-restart", "upgrade")  # these last as long as the servers need
_SAME_LENGTH: Final = 0.15  # the share by which the measured lengths of a fault may differ
_FIRST_TO_LAST: Final[tuple[Judgement, ...]] = ("worse", "better", "more-repeats", "unknown", "equal")
_OBSTACLES: Final = {
    "censored": "service did not always return while the fault lasted; try more repeats, or a longer --failure-time",
    "inexact": "the times are too inexact; more --payments make them more exact",
}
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
    show(as_json(comparison) if typed.get("format") == "json" else comparison_text(comparison, page))
    return try_writing(lambda: write_comparison_page(comparison, page), comparison.code) if page else comparison.code


def _runs_of(drill: DrillResult) -> set[Path]:
    return {Path(drill.folder, run.folder).resolve() for repeat in drill.repeats for run in repeat.runs if run.folder}


def comparison_of(a: DrillResult, b: DrillResult, paths: tuple[str, str]) -> DrillComparison:
    """Judge each figure of B against that of A."""
    failures = dict.fromkeys(row.failure for side in (a, b) for row in side.rows)
    pairs = [_Pair(name, a, b) for name in failures]
    tests = max(1, sum(pair.tests for pair in pairs))
    rows = [pair.compared(tests) for pair in pairs]
    new = [name for name in _anomalies(b) if name not in _anomalies(a)]
    code, headline = _verdict(rows, new, list(_gaps(a, b, pairs, rows)), b)
    return DrillComparison(
        code=code,
        headline=headline,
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


class _Pair:
    """One failure in the repeats of both drills."""

    def __init__(self, failure: str, a: DrillResult, b: DrillResult) -> None:
        self.failure = failure
        self._a, self._b = rows_of(a.repeats, failure), rows_of(b.repeats, failure)
        old, new = self.lengths = _length(self._a), _length(self._b)
        is_planned = failure not in _OWN_LENGTH and old > 0 and new > 0
        options = [side.settings.get("--failure-time") for side in (a, b)]
        has_other_option = all(options) and options[0] != options[1]
        self.has_other_length = is_planned and (has_other_option or not math.isclose(old, new, rel_tol=_SAME_LENGTH))
        self._unfair: dict[str, str] = {}  # why a column is not judged
        if _payments(a) != _payments(b):
            self._unfair |= dict.fromkeys(_GROW_WITH_LOAD, "it grows with the load, which differs")
        if self.has_other_length:
            self._unfair |= dict.fromkeys(_GROW_WITH_TIME, "it depends on the length of the fault, which differs")
        self.crowding = next(filter(None, (repeat.crowding_in(failure) for repeat in (*a.repeats, *b.repeats))), "")
        if self.crowding:
            self._unfair |= dict.fromkeys(_FLOORS, f"the machine was crowded: {self.crowding}")

    @property
    def tests(self) -> int:
        """How many of its figures get the rank test."""
        fair = (column for column in _FLOORS if column not in self._unfair)
        have_lost = all(any(figure.least for figure in figures_of(rows, "lost")) for rows in (self._a, self._b))
        tested = [column for column in fair if figures_of(self._a, column) and figures_of(self._b, column)]
        return len(tested) + (1 if have_lost else 0)

    @property
    def is_skipped(self) -> bool:
        """Whether neither cluster could have the failure."""
        return all(row.state == "skipped" for row in (*self._a, *self._b))

    def compared(self, tests: int) -> ComparedFailure:
        """Judge all columns. ``tests`` counts the tested figures of all failures."""
        for side, rows in (("A", self._a), ("B", self._b)):
            if all(row.state != "measured" for row in rows):
                return ComparedFailure(self.failure, "unknown", why=f"{side} has not measured it: {rows[0].why}")
        columns = {column: self._column(column, tests) for column in COLUMNS}
        deciding = min(columns.values(), key=lambda figure: _FIRST_TO_LAST.index(figure.judgement))
        return ComparedFailure(self.failure, deciding.judgement, columns)

    def _column(self, column: str, tests: int) -> ComparedFigure:
        a, b = summary_of(self._a, column), summary_of(self._b, column)
        if column == "lost" and b and b.highest.least and not (a and a.highest.least):
            return ComparedFigure(a, b, "worse", "only B is known to have lost transfers")
        if a is None or b is None:
            why = f"{'neither has the' if a is b else 'one side has no'} figure"
            return ComparedFigure(a, b, "unknown", why, may_be_worse=a is not b)
        if why := self._why_unjudged(column, a, b):
            return ComparedFigure(a, b, "unknown", why, may_be_worse=True)
        if column == "lost" and not b.highest.least:
            lucky = ComparedFigure(a, b, "unknown", "only A lost transfers, but B may have been lucky")
            return lucky if a.highest.least else ComparedFigure(a, b, "equal", "neither lost a transfer")
        old, new = figures_of(self._a, column), figures_of(self._b, column)
        tested = judge_shift(old, new, _FLOORS.get(column, _FLOOR_OF_LOSS), tests)
        fails_over_less = tested.obstacle == "censored" and _censored_share(new) > _censored_share(old)
        words = _evidence(tested, COLUMNS[column].unit)
        may_be_worse = fails_over_less or tested.judgement == "more-repeats"
        return ComparedFigure(a, b, tested.judgement, words, tested.margin, tested.repeats_needed, may_be_worse)

    def _why_unjudged(self, column: str, a: Summary, b: Summary) -> str:
        # A figure is often missing because it was bad, such as replicas that never caught up.
        if lacking := [side for side, rows, of in (("A", self._a, a), ("B", self._b, b)) if of.count < _measured(rows)]:
            return f"the figure is missing in some repeats of {listed(lacking)}"
        return "" if column == "lost" and not b.highest.least else self._unfair.get(column, "")


def _censored_share(figures: Sequence[Figure]) -> float:
    return sum(figure.most is None for figure in figures) / len(figures)


def _measured(rows: Sequence[Row]) -> int:
    return sum(row.state == "measured" for row in rows)


def _length(rows: Sequence[Row]) -> float:
    return median([row.lasted for row in rows if row.lasted] or [0.0])


def _payments(drill: DrillResult) -> float:
    return next((repeat.table.payments for repeat in drill.repeats if repeat.table), 0.0)


def _anomalies(drill: DrillResult) -> list[str]:
    failed = (repeat for repeat in drill.repeats if repeat.code == ExitCode.ANOMALY)
    return list(dict.fromkeys(name for repeat in failed for name in repeat.anomalies))


def _side(path: str, drill: DrillResult) -> DrillSide:
    return DrillSide(
        path, drill.code, drill.headline, drill.tested, drill.is_simulated, len(drill.repeats), drill.facts
    )


def _evidence(tested: Tested, unit: Unit) -> str:
    low, high = tested.shift
    match tested.judgement:
        case "worse":
            return f"the rank test shows at least {amount_words(low, unit)} more"
        case "better":
            return f"the rank test shows at least {amount_words(-high, unit)} less"
        case "equal":
            return f"the rank test shows a difference of at most {amount_words(tested.margin, unit)}"
        case "unknown":
            return _OBSTACLES[tested.obstacle]
        case "more-repeats":
            return _advice(tested.repeats_needed or MOST_REPEATS)


def _advice(repeats: int) -> str:
    return f"needs about {repeats} repeats a side" if repeats < MOST_REPEATS else f"needs {repeats} repeats or more"


def _gaps(a: DrillResult, b: DrillResult, pairs: Sequence[_Pair], rows: Sequence[ComparedFailure]) -> Iterator[str]:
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
) -> tuple[ExitCode, str]:
    """Return the exit code and the headline. ``new`` has the anomalies that only B has."""
    figures = [figure for row in rows for figure in row.columns.values()]
    phrases = [f"B has {listed(new)}, and A has not"] if new else []
    phrases += [f"B is worse in {where}"] if (where := _where(rows, "worse")) else []
    code = ExitCode.ANOMALY if phrases else ExitCode.UNKNOWN if gaps else ExitCode.VALID
    phrases += gaps
    phrases += [f"B is better in {where}"] if (where := _where(rows, "better")) else []
    if equal := sum(figure.judgement == "equal" for figure in figures):
        phrases.append(f"{equal} of {count(len(figures), 'figure')} {'is' if equal == 1 else 'are'} equal")
    if unknown := sum(figure.judgement == "unknown" and not figure.may_be_worse for figure in figures):
        phrases.append(f"{unknown} cannot be judged")
    if code == ExitCode.VALID and (skipped := [row.failure for row in rows if not row.columns]):
        phrases.append(f"neither drill could have {_some(skipped)}")
    phrases += [f"B had {loss}"] if (loss := loss_phrase(b.repeats)) else []
    return code, ("Unknown: " if code == ExitCode.UNKNOWN else "") + "; ".join(phrases)


def _some(names: Sequence[str]) -> str:
    return listed([*names[:_NAMED], *([f"{len(names) - _NAMED} more"] if names[_NAMED:] else [])])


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
        f" {count(tests, 'tested figure')} together, and the shift is relevant: more than {RELEVANT_SHARE:.0%} of A's"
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


def _notes(a: DrillResult, b: DrillResult, pairs: Sequence[_Pair]) -> Iterator[str]:
    if a.is_simulated or b.is_simulated:
        which = "Both drills were" if a.is_simulated == b.is_simulated else f"{'A' if a.is_simulated else 'B'} was"
        yield f"{which} simulated: these seconds are a model's, and say nothing of a real TiKV."
    old, new = _payments(a), _payments(b)
    if old and new and old != new:
        yield f"The loads differ: A had {old:g} payments a second, and B had {new:g}. That can change every figure."
    if other := [pair for pair in pairs if pair.has_other_length]:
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
