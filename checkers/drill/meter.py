"""Measures one failure: a row of a drill, or a group of faults in a lab. Times are in ns."""

from dataclasses import dataclass
from typing import Final

from quorumquake.checkers.drill.attempts import Attempts
from quorumquake.checkers.drill.disaster.aftermath import down_until_recovered
from quorumquake.checkers.drill.down import Downtime, measure_down, remarks_on
from quorumquake.checkers.drill.failure_times import FailureTimes, NoFigures, seconds
from quorumquake.checkers.drill.money import Money
from quorumquake.checkers.drill.record import DrillRecord
from quorumquake.checkers.drill.service import Load, flattering_p99, patience_of, strained
from quorumquake.checkers.drill.steps import steps_of
from quorumquake.checkers.outages.regions import NEVER, regions_of
from quorumquake.harness.core.text import listed, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.drill.disasters import DISASTERS
from quorumquake.harness.records.drill.entries import Ended, Started
from quorumquake.harness.records.drill.table import Row, Service

CONTEXT_NS: Final = 30 * SECOND  # before a fault; these operations show how fast each region was
_INSTANT_NS: Final = 5 * SECOND  # the shortest period of a row with steps: no payment is due in an instant


@dataclass(frozen=True)
class Meter:
    """The operations around some failures, and what the cluster did meanwhile.

    Attributes:
        is_final: the failure is a disaster whose servers never return.
    """

    record: DrillRecord
    payments: Attempts
    reads: Attempts
    load: Load
    money: Money
    baseline: Service | None
    is_final: bool = False

    def writes_down(self, times: FailureTimes) -> Downtime:
        """Return the outages of writes. Raises NoFigures."""
        snapshots = self.record.snapshots
        highest = max(self.payments.accounts.max(initial=0), self.reads.accounts.max(initial=0))
        if not snapshots or highest >= len(snapshots[0].of_accounts):
            raise NoFigures("the record does not say in which regions the accounts lie")
        if not ((self.payments.start >= times.start) & (self.payments.start < times.end)).any():
            raise NoFigures("no payment began during this failure")
        return self._down(self.payments, times)

    def _down(self, attempts: Attempts, times: FailureTimes) -> Downtime:
        near = attempts.where((attempts.end >= times.start - CONTEXT_NS) & (attempts.start < times.limit))
        regions = regions_of(near.tried, near.touched, self.record.snapshots, times.start, times.end)
        return (down_until_recovered if self.is_final else measure_down)(regions, times, patience_of(self.baseline))

    def row(self, started: Started, ended: Ended, writes: Downtime, period: tuple[int, int]) -> Row:
        """Return the figures of a failure, which accounts for the transfers of the ``period``."""
        name, record, times = started.failure, self.record, writes.times
        span = (times.start, max(times.repair, writes.end, times.start + _INSTANT_NS if times.has_steps else 0))
        service = self.load.service(*span)
        in_doubt, committed = self.money.in_doubt(*period)
        whole = ended.whole
        lead = min([times.start, *(link.since for link in record.links)])  # the prelude of a disaster
        return Row(
            name,
            "measured",
            nodes=list(times.nodes),
            lasted=(times.repair - times.start) / SECOND,
            held=None if name in DISASTERS else times.held / SECOND,
            in_force=times.in_force(),
            lost=self.money.lost(*period),
            in_doubt=in_doubt,
            committed=committed,
            down=writes.down,
            reads_down=self._down(self.reads, times).down if len(self.reads.start) else None,
            service=service,
            whole_again=whole and seconds(whole[0] - times.repaired, whole[1] - times.repair),
            steps=steps_of(started, record, writes),
            curve=self.load.curve(times.start, times.end, writes.of_regions, times.start - lead),
            remarks=[
                *(strained if self.is_final else self.load.limits)(*span, record.strains),
                *remarks_on(writes),
                *flattering_p99(service, self.baseline),
                *_remarks_on_state(started, ended),
            ],
            is_harness_limit=self.load.is_harness_limit(*span, record.strains, has_pause=self.is_final),
        )


def row_times(started: Started, ended: Ended | None, writes: Downtime | None) -> tuple[int, int, int]:
    """Return when a row started, when the cluster had recovered, and when the row ended."""
    end = ended.time if ended else NEVER
    if writes is None or ended is None:
        return started.time, end, end
    recovered = max(writes.end, writes.times.repaired, ended.whole[1]) if ended.whole else end
    return writes.times.start, recovered, end


def _remarks_on_state(started: Started, ended: Ended) -> list[str]:
    found = []
    if started.slow_score:
        found.append(f"The store began with a slow score of {started.slow_score}, so PD may have evicted it sooner.")
    if ended.readmitted:
        stores = printable(listed(ended.readmitted), 100)
        found.append(f"The drill ended the eviction of {stores}; PD would have kept it up for its recovery-duration.")
    if ended.leaderless:
        stores = printable(listed(ended.leaderless), 100)
        found.append(f"No leader had returned to {stores} when the row ended, so 'failed after' may be too low.")
    if ended.whole is None and ended.why_not_whole:
        found.append(f"Whole again is unknown: {printable(ended.why_not_whole, 300)}.")
    if ended.why_unsettled and ended.why_unsettled != ended.why_not_whole:
        found.append(f"The cluster had not recovered when the wait ended: {printable(ended.why_unsettled, 300)}.")
    return found
