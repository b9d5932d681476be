"""The columns of a drill. The table, the limits and the comparison of two drills know them only from here."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from quorumquake.checkers.drill.after_repair import worst_stretch
from quorumquake.harness.config.limits import Unit
from quorumquake.harness.core.figure import Figure
from quorumquake.harness.records.drill.table import Down, Row
from quorumquake.reports.drill import exact


@dataclass(frozen=True, kw_only=True)
class Column:
    """One figure of each failure. Less is always better.

    Attributes:
        unit: a share is between 0 and 1.
        meaning: sentences for a reader who is no engineer.
        in_limit: what a failure did, with a place for the figure.
        least_difference: between two drills, a smaller difference is never relevant.
        figure: takes it from a measured row, or returns None if it is unknown. By default, it is in ``Row.figures``.
        details: says how exact the figure of a row is. By default, the page repeats the figure.
        outage: returns the outage that the figure measures, if it measures one.
        term: the term of the field.
        has_bounds: it is a time of which the record proves two bounds.
        has_baseline: the time without a fault has it, too.
        grows_with_load: two drills with different loads cannot be compared in it.
        grows_with_time: nor can two drills whose faults have different lengths.
        counts_late_starts: it grows if the harness begins payments late.
    """

    title: str
    unit: Unit
    meaning: str
    in_limit: str
    least_difference: float
    figure: Callable[[Row], Figure | None] | None = None
    details: Callable[[Row], str] | None = None
    outage: Callable[[Row], Down | None] = lambda _: None
    term: str = ""
    has_bounds: bool = False
    has_baseline: bool = False
    grows_with_load: bool = False
    grows_with_time: bool = False
    counts_late_starts: bool = False


def _exactly(value: float | None) -> Figure | None:
    return None if value is None else Figure(value, value)


def _length(down: Down | None) -> Figure | None:
    return down and Figure(
        down.seconds.least, down.seconds.most if down.state in ("none", "failover", "forced") else None
    )


def _failed(row: Row) -> Figure | None:
    return _exactly(row.service.failed / row.service.due) if row.service and row.service.due else None


def _failed_after(row: Row) -> Figure | None:
    worst = worst_stretch(row)
    return worst and _exactly(worst.share)


# By the names that limits use, in the order of the table.
COLUMNS: Final[Mapping[str, Column]] = frozendict({
    "lost": Column(
        title="lost",
        term="RPO",
        unit="transfers",
        meaning="Payments that the system had confirmed, and that a final audit did not find whole. This is the"
        " data loss that a recovery point objective (RPO) limits.",
        in_limit="lost {}",
        least_difference=5,  # but every loss of B is relevant, unless A has lost transfers too
        figure=lambda row: row.lost and _exactly(row.lost.count),
        details=lambda row: exact.transfers_words(row.lost),
        grows_with_load=True,
    ),
    "in-doubt": Column(
        title="in doubt",
        unit="transfers",
        meaning="Payments that got no answer. Some of them were carried out (committed) all the same, so an"
        " application must look before it sends one again.",
        in_limit="left {} in doubt",
        least_difference=5,
        figure=lambda row: row.in_doubt and _exactly(row.in_doubt.count),
        details=exact.doubt_words,
        grows_with_load=True,
        grows_with_time=True,
    ),
    "down": Column(
        title="writes down",
        term="RTO",
        unit="seconds",
        meaning="The time from the start of the failure until every part of the accounts took payments again, and"
        " went on doing so. This is the outage that a recovery time objective (RTO) limits. Other accounts may"
        " have been served meanwhile. In a row with several faults, it is the sum of their outages.",
        in_limit="stopped writes for {}",
        least_difference=1,
        figure=lambda row: _length(row.down),
        details=lambda row: exact.outage_words(row.down),
        outage=lambda row: row.down,
        has_bounds=True,
    ),
    "reads-down": Column(
        title="reads down",
        unit="seconds",
        meaning="The same for reading a balance.",
        in_limit="stopped reads for {}",
        least_difference=1,
        figure=lambda row: _length(row.reads_down),
        details=lambda row: exact.outage_words(row.reads_down),
        outage=lambda row: row.reads_down,
        has_bounds=True,
    ),
    "failed": Column(
        title="failed",
        unit="share",
        meaning="The share of the payments that were not confirmed, of those due during the failure and its outage.",
        in_limit="made {} of the payments fail",
        least_difference=0.02,
        figure=_failed,
        details=lambda row: exact.failed_words(row.service),
        has_baseline=True,
        grows_with_time=True,
        counts_late_starts=True,
    ),
    "slow": Column(
        title="slow (p99)",
        unit="seconds",
        meaning="Of the confirmed payments, 99 in 100 took at most this long from their planned start.",
        in_limit="had a p99 of {}",
        least_difference=0.02,
        figure=lambda row: row.service and _exactly(row.service.p99),
        details=lambda row: exact.slow_words(row.service),
        has_baseline=True,
        grows_with_time=True,
        counts_late_starts=True,
    ),
    "whole-again": Column(
        title="whole again",
        unit="seconds",
        meaning="The time from the repair until every copy of the data was up to date. Until then, a second"
        " failure can do more harm.",
        in_limit="took {} until the replicas were whole again",
        least_difference=2,
        figure=lambda row: row.whole_again and Figure(row.whole_again.least, row.whole_again.most),
        details=exact.whole_again_words,
        has_bounds=True,
        grows_with_time=True,
    ),
    "failed-after": Column(
        title="failed after",
        unit="share",
        meaning="The share of the payments that were not confirmed in the worst ten seconds after the repair, while"
        " the repaired servers caught up and took their work back.",
        in_limit="made {} of the payments fail in the worst ten seconds after its repair",
        least_difference=0.05,  # ten seconds have few payments
        figure=_failed_after,
        details=exact.failed_after_words,
        grows_with_time=True,
        counts_late_starts=True,
    ),
})
