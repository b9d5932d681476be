"""One failure in the repeats of two drills: which of its figures can be compared, and their judgements."""

import math
from collections.abc import Sequence
from statistics import median
from typing import Final

from msgspec.structs import replace

from quorumquake.harness.config.command_options import MOST_REPEATS
from quorumquake.harness.config.limits import Unit
from quorumquake.harness.core.figure import Figure
from quorumquake.harness.core.text import listed
from quorumquake.harness.drill.shifts import Tested, judge_shift
from quorumquake.harness.records.drill.disasters import DISASTERS
from quorumquake.harness.records.drill.table import Row, title_among
from quorumquake.reports.drill.columns import COLUMNS
from quorumquake.reports.drill.result import ComparedFailure, ComparedFigure, DrillResult, Judgement, Summary
from quorumquake.reports.drill.summary import amount_words, figures_of, rows_of, summary_of
from quorumquake.reports.statistics.rank_test import can_differ

_OWN_LENGTH: Final = ("rolling-restart", "upgrade")  # these last as long as the servers need
_SAME_LENGTH: Final = 0.15  # the share by which the measured lengths of a fault may differ
_FIRST_TO_LAST: Final[tuple[Judgement, ...]] = ("worse", "better", "more-repeats", "unknown", "equal", "not-judged")
_OBSTACLES: Final = frozendict({
    "censored": "service did not always return while the fault lasted; try more repeats, or a longer --failure-time",
    "inexact": "the times are too inexact; more --payments make them more exact",
})


def _timed_columns() -> list[str]:
    """Return the columns whose figures depend on time: all but the losses."""
    return [column for column in COLUMNS if column != "lost"]


def most_tests(failures: Sequence[str], judged: Sequence[str]) -> int:
    """Return how many figures a comparison of these failures may have to test. ``judged`` has ``--judge``."""
    columns = [column for column in _timed_columns() if not judged or column in judged]
    return max(1, len(failures) * len(columns) + sum(failure in DISASTERS for failure in failures))


class RowPair:
    """One failure in the repeats of both drills. ``judged`` has the columns that the user asks about; empty for all."""

    def __init__(self, failure: str, a: DrillResult, b: DrillResult, judged: Sequence[str]) -> None:
        self.failure = failure
        self._named = judged
        self._left_out = set(_timed_columns()).difference(judged) if judged else set[str]()
        self._a, self._b = rows_of(a.repeats, failure), rows_of(b.repeats, failure)
        old, new = self.lengths = _length(self._a), _length(self._b)
        is_planned = failure not in _OWN_LENGTH and old > 0 and new > 0
        options = [side.settings.get("--failure-time") for side in (a, b)]
        has_other_option = all(options) and options[0] != options[1]
        self.has_other_length = is_planned and (has_other_option or not math.isclose(old, new, rel_tol=_SAME_LENGTH))
        self._unfair: dict[str, str] = {}  # why a column is not judged
        if payments_of(a) != payments_of(b):
            self._unfair |= {
                name: "it grows with the load, which differs"
                for name, column in COLUMNS.items()
                if column.grows_with_load
            }
        if self.has_other_length:
            why = "it depends on the length of the fault, which differs"
            self._unfair |= {name: why for name, column in COLUMNS.items() if column.grows_with_time}
        self.has_other_steps = len({row.digest for row in (*self._a, *self._b) if row.state == "measured"}) > 1
        if self.has_other_steps:
            self._unfair |= dict.fromkeys(COLUMNS, "the rows have the same name, but different steps")
        self.crowding = next(filter(None, (repeat.crowding_in(failure) for repeat in (*a.repeats, *b.repeats))), "")
        if self.crowding:
            self._unfair |= dict.fromkeys(_timed_columns(), f"the machine was crowded: {self.crowding}")

    @property
    def tests(self) -> int:
        """How many of its figures the rank test could call worse or better."""
        fair = (column for column in _timed_columns() if column not in self._unfair and column not in self._left_out)
        have_lost = all(any(figure.least for figure in figures_of(rows, "lost")) for rows in (self._a, self._b))
        sides = {column: (figures_of(self._a, column), figures_of(self._b, column)) for column in fair}
        differing = sum(
            can_differ([both], COLUMNS[column].least_difference) for column, both in sides.items() if all(both)
        )
        return differing + (1 if have_lost else 0)

    @property
    def is_skipped(self) -> bool:
        """Whether neither cluster could have the failure."""
        return all(row.state == "skipped" for row in (*self._a, *self._b))

    def compared(self, tests: int) -> ComparedFailure:
        """Judge all columns. ``tests`` counts the tested figures of all failures."""
        title = title_among([*self._b, *self._a])
        for side, rows in (("A", self._a), ("B", self._b)):
            if all(row.state != "measured" for row in rows):
                return ComparedFailure(self.failure, "unknown", {}, f"{side} has not measured it: {rows[0].why}", title)
        columns = {column: self._column(column, tests) for column in COLUMNS}
        for column, figure in columns.items():
            if column in self._named and figure.judgement == "unknown":  # the user asked, and has no answer
                columns[column] = replace(figure, may_be_worse=True)
        deciding = min(columns.values(), key=lambda figure: _FIRST_TO_LAST.index(figure.judgement))
        return ComparedFailure(self.failure, deciding.judgement, columns, title=title)

    def _column(self, column: str, tests: int) -> ComparedFigure:
        a, b = summary_of(self._a, column), summary_of(self._b, column)
        if column in self._left_out:
            return ComparedFigure(a, b, "not-judged", "--judge leaves it out")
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
        tested = judge_shift(old, new, COLUMNS[column].least_difference, tests)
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
    lengths = (row.lasted if row.held is None else row.held for row in rows)
    return median([length for length in lengths if length] or [0.0])


def payments_of(drill: DrillResult) -> float:
    """Return how many payments were due each second, in the repeat with the fewest; 0 if no run has a table."""
    return min((repeat.table.payments for repeat in drill.repeats if repeat.table), default=0.0)


def _evidence(tested: Tested, unit: Unit) -> str:
    low, high = tested.shift
    match tested.judgement:
        case "worse":
            return f"the rank test shows at least {amount_words(low, unit)} more"
        case "better":
            return f"the rank test shows at least {amount_words(-high, unit)} less"
        case "equal":
            return f"the rank test shows a difference of at most {amount_words(tested.margin, unit)}"
        case "unknown" | "not-judged":
            return _OBSTACLES[tested.obstacle]
        case "more-repeats":
            return _advice(tested.repeats_needed or MOST_REPEATS)


def _advice(repeats: int) -> str:
    return f"needs about {repeats} repeats a side" if repeats < MOST_REPEATS else f"needs {repeats} repeats or more"
