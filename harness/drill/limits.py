"""The limits on the figures of a drill, such as ``down < 30s``, and whether they hold."""

import re
from collections.abc import Sequence
from typing import Final, Literal, NamedTuple

from msgspec.structs import replace

from quorumquake.harness.config.option_types import DURATION
from quorumquake.harness.core.errors import UsageError, require_names
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.records.drill.table import HARNESS_LIMIT, Row
from quorumquake.reports.drill.result import COLUMNS, FailureSummary, Figure, LimitOutcome, Repeat, margin_words
from quorumquake.reports.drill.summary import amount_words, down_of, figure_of, figure_words, rows_of

_Verdict = Literal["holds", "broken", "unknown"]

_FORM: Final = re.compile(r"(?:([\w-]+) *: *)?([\w-]+) *(<=?) *(\S+)")
_BOUNDS: Final = {  # by unit: how a bound is written, and an example
    "transfers": (r"[0-9]{1,15}", "a number of transfers, such as 10"),
    "seconds": (r"[0-9.].*[a-z]", "a time with its unit, such as 30s or 200ms"),
    "share": (r"(100|[0-9]{1,2}(\.[0-9]+)?)%", "a percentage, such as 5%"),
}
_PREDICATES: Final = {  # by column: what a failure did, with a place for the figure
    "lost": "lost {}",
    "in-doubt": "left {} in doubt",
    "down": "stopped writes for {}",
    "reads-down": "stopped reads for {}",
    "failed": "made {} of the payments fail",
    "slow": "had a p99 of {}",
    "whole-again": "took {} until the replicas were whole again",
    "failed-after": "made {} of the payments fail in the worst ten seconds after its repair",
}
_OF_PLANNED_STARTS: Final = ("failed", "slow", "failed-after")  # a payment that the harness begins late counts in these
_WORST_FIRST: Final = ("broken", "unknown", "holds")
_DIGITS: Final = 12  # 7 % is not exactly 7 / 100


class _Judged(NamedTuple):
    """The verdict on one figure. Of two with the same verdict, the one with the greater ``size`` is worse."""

    verdict: _Verdict
    why: str
    size: float = 0.0


class DrillLimit(NamedTuple):
    """An upper bound for a column. ``failure`` is empty if it is for all failures."""

    text: str
    failure: str
    column: str
    bound: float
    is_inclusive: bool

    @staticmethod
    def read(text: str) -> DrillLimit:
        """Parse a limit such as ``pd-dies: down < 15s``; raise a UsageError if the text is no limit."""
        match = _FORM.fullmatch(text.strip())
        if match is None:
            raise UsageError(f"{text!r} is not a limit of a drill, such as 'down < 30s' or 'pd-dies: failed <= 5%'")
        failure, column, sign, written = match.groups("")
        where = f"the limit {text!r}: "
        require_names("column", [column], COLUMNS, where)
        unit = COLUMNS[column].unit
        form, expected = _BOUNDS[unit]
        if not re.fullmatch(form, written):
            raise UsageError(f"{where}{column} needs {expected}")
        if unit == "seconds":
            bound = DURATION.read(written, f"{where}{column}")
        else:
            bound = float(written.removesuffix("%")) / (100 if unit == "share" else 1)
        if not bound and sign == "<":
            raise UsageError(f"{where}no figure is below 0; write <= instead of <")
        return DrillLimit(match[0], failure, column, bound, sign == "<=")

    def judge(self, repeats: Sequence[Repeat], rows: Sequence[FailureSummary], named: Sequence[str]) -> LimitOutcome:
        """Return whether the limit holds in every repeat.

        A limit for all failures skips a failure that the cluster cannot have, unless the user has ``named`` it.
        """
        left_out = [row.failure for row in rows if row.state == "skipped" and row.failure not in named]
        failures = [self.failure] if self.failure else [row.failure for row in rows if row.failure not in left_out]
        by_row = {name: _worst([self._judge_repeat(repeat, name) for repeat in repeats]) for name in failures}
        judged = list(by_row.values()) or [_Judged("unknown", "no failure was measured")]
        if self.column == "lost" and not self.failure:  # a transfer can also be lost between two failures
            judged += [self._judge_total(repeat) for repeat in repeats]
        worst = _worst(judged)
        phrases = [f"at worst, {worst.why}" if worst.verdict == "holds" else worst.why]
        if not self.failure and failures:
            others = [
                name
                for name, judgement in by_row.items()
                if judgement.verdict == worst.verdict and judgement is not worst
            ]
            if others and worst.verdict != "holds":
                phrases.append(f"{worst.verdict} for {listed(others)}, too")
            without = f", without {listed(left_out)}, which did not run" if left_out else ""
            phrases.append(f"the limit applies to {count(len(failures), 'failure')}{without}")
        verdicts: dict[str, str] = {name: judgement.verdict for name, judgement in by_row.items()}
        distance = amount_words(round(abs(self.bound - worst.size), _DIGITS), COLUMNS[self.column].unit)
        margin = margin_words(worst.verdict, distance)
        return LimitOutcome(self.text, self.column, worst.verdict, "; ".join(phrases), verdicts, margin)

    def _judge_repeat(self, repeat: Repeat, failure: str) -> _Judged:
        judged = _worst([self._judge_row(row) for row in rows_of([repeat], failure)])
        crowding = repeat.crowding_in(failure)
        if judged.verdict == "broken" and crowding and self.column != "lost":  # all other columns rest on time
            return judged._replace(verdict="unknown", why=f"{judged.why}, on a crowded machine: {crowding}")
        return judged

    def _judge_row(self, row: Row) -> _Judged:
        if row.state == "unknown" and row.down:  # it had no takeover; its figures can still break a limit
            as_measured = self._judge_row(replace(row, state="measured"))
            if as_measured.verdict == "broken":
                return as_measured
        if row.state != "measured":
            return _Judged("unknown", f"{row.failure} was not measured: {row.why}")
        judged = self._judge_figure(row.failure, figure_of(row, self.column))
        if judged.verdict == "holds" and (down := down_of(row, self.column)) and down.unseen > judged.size:
            why = f"in {row.failure}, an outage of {amount_words(down.unseen, 'seconds')} could have gone unseen"
            return _Judged("holds", why, down.unseen) if self._allows(down.unseen) else _Judged("unknown", why)
        is_late = self.column in _OF_PLANNED_STARTS and any(remark.startswith(HARNESS_LIMIT) for remark in row.remarks)
        if judged.verdict == "broken" and is_late:
            return judged._replace(verdict="unknown", why=f"{judged.why}, but the harness did not keep the rate")
        return judged

    def _judge_total(self, repeat: Repeat) -> _Judged:
        lost = repeat.table and repeat.table.lost
        return self._judge_figure("the whole drill", lost and Figure(lost.count, lost.count))

    def _judge_figure(self, subject: str, figure: Figure | None) -> _Judged:
        if figure is None:
            return _Judged("unknown", f"{subject} has no figure for {self.column}")
        words = f"{subject} {_PREDICATES[self.column].format(figure_words(figure, COLUMNS[self.column].unit))}"
        if figure.most is None:
            words += ", and service did not return while the fault lasted"
        if self._allows(figure.upper):
            return _Judged("holds", words, figure.upper)
        if not self._allows(figure.least):
            return _Judged("broken", words, figure.least)
        advice = ", which is too inexact to decide" if figure.most is not None else "; give a longer failure-time"
        return _Judged("unknown", words + advice, figure.least)

    def _allows(self, value: float) -> bool:
        value, bound = round(value, _DIGITS), round(self.bound, _DIGITS)
        return value <= bound if self.is_inclusive else value < bound


def _worst(judged: Sequence[_Judged]) -> _Judged:
    return min(judged, key=lambda judgement: (_WORST_FIRST.index(judgement.verdict), -judgement.size))
