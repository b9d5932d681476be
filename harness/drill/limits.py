"""The limits on the figures of a drill, such as ``down < 30s``, and whether they hold."""

from collections.abc import Mapping, Sequence
from typing import ClassVar, NamedTuple

from msgspec.structs import replace

from quorumquake.harness.config.limits import WORST_FIRST, Limit, LimitOutcome, Unit, Verdict, margin_words
from quorumquake.harness.core.figure import Figure
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.records.drill.table import Row, Service
from quorumquake.reports.drill.columns import COLUMNS
from quorumquake.reports.drill.result import FailureSummary, Repeat
from quorumquake.reports.drill.summary import amount_words, bounds_words, figure_of, rows_of


class _Judged(NamedTuple):
    """The verdict on one figure. Of two with the same verdict, the one with the greater ``size`` is worse."""

    verdict: Verdict
    why: str
    size: float = 0.0


class DrillLimit(Limit):
    """An upper bound for a column. Without a ``failure``, it is for all failures."""

    UNITS: ClassVar[Mapping[str, Unit]] = frozendict({name: column.unit for name, column in COLUMNS.items()})
    EXAMPLE = "down < 30s"

    def judge(self, repeats: Sequence[Repeat], rows: Sequence[FailureSummary], named: Sequence[str]) -> LimitOutcome:
        """Return whether the limit holds in every repeat.

        A limit for all failures skips a failure that the cluster cannot have, unless the user has ``named`` it.
        """
        left_out = [row.failure for row in rows if row.state == "skipped" and row.failure not in named]
        failures = [self.failure] if self.failure else [row.failure for row in rows if row.failure not in left_out]
        by_row = {name: _worst([self._judge_repeat(repeat, name) for repeat in repeats]) for name in failures}
        judged = list(by_row.values()) or [_Judged("unknown", "no failure was measured")]
        if self.measure == "lost" and not self.failure:  # a transfer can also be lost between two failures
            judged += [self._judge_total(repeat) for repeat in repeats]
        worst = _worst(judged)
        at_worst = "at worst, " if worst.verdict == "holds" else ""
        if repeats[1:] and worst.verdict != "unknown":  # the table has medians, and the sum of the losses
            at_worst = f"in the worst of {len(repeats)} repeats, "
        phrases = [at_worst + worst.why]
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
        distance = amount_words(abs(self.room(worst.size)), self.unit)
        margin = margin_words(worst.verdict, distance)
        return LimitOutcome(self.text, self.measure, worst.verdict, "; ".join(phrases), verdicts, margin)

    def _judge_repeat(self, repeat: Repeat, failure: str) -> _Judged:
        judged = _worst([self._judge_row(row) for row in rows_of([repeat], failure)])
        crowding = repeat.crowding_in(failure)
        if judged.verdict == "broken" and crowding and self.measure != "lost":  # all other columns rest on time
            return judged._replace(verdict="unknown", why=f"{judged.why}, on a crowded machine: {crowding}")
        return judged

    def _judge_row(self, row: Row) -> _Judged:
        if row.state == "unknown" and row.down:  # it had no takeover; its figures can still break a limit
            as_measured = self._judge_row(replace(row, state="measured"))
            if as_measured.verdict == "broken":
                return as_measured
        if row.state != "measured":
            return _Judged("unknown", f"{row.failure} was not measured: {row.why}")
        figure = row.service and _p99_of_all(row.service) if self.measure == "slow" else figure_of(row, self.measure)
        column, judged = COLUMNS[self.measure], self._judge_figure(row.failure, figure)
        if judged.verdict == "holds" and (down := column.outage(row)) and down.unseen > judged.size:
            why = f"in {row.failure}, an outage of {amount_words(down.unseen, 'seconds')} could have gone unseen"
            return _Judged("holds", why, down.unseen) if self.allows(down.unseen) else _Judged("unknown", why)
        if judged.verdict == "broken" and column.counts_late_starts and row.is_harness_limit:
            return judged._replace(verdict="unknown", why=f"{judged.why}, but the harness did not keep the rate")
        return judged

    def _judge_total(self, repeat: Repeat) -> _Judged:
        lost = repeat.table and repeat.table.lost
        return self._judge_figure("the whole drill", lost and Figure(lost.count, lost.count))

    def _judge_figure(self, subject: str, figure: Figure | None) -> _Judged:
        if figure is None:
            return _Judged("unknown", f"{subject} has no figure for {self.measure}")
        words = f"{subject} {COLUMNS[self.measure].in_limit.format(bounds_words(self.measure, figure))}"
        verdict, size = self.decide(figure)
        if figure.most is None and self.measure == "slow":
            words += ", because more than 1% of the payments got no answer"
        elif figure.most is None:
            advice = "; give a longer failure-time" if verdict == "unknown" else ""
            words += f", and service did not return while the fault lasted{advice}"
        elif verdict == "unknown":
            words += ", which is too inexact to decide"
        return _Judged(verdict, words, size)


def _p99_of_all(service: Service) -> Figure | None:
    """Return the p99 of all payments that were due. The column ``slow`` covers only those that succeeded."""
    if service.p99_of_all or service.p99 is None:
        return service.p99_of_all
    return Figure(service.p99, None if service.failed else service.p99)  # all that a drill before 0.8.0 shows


def _worst(judged: Sequence[_Judged]) -> _Judged:
    return min(judged, key=lambda judgement: (WORST_FIRST.index(judgement.verdict), -judgement.size))
