"""The checker of a drill: it measures, and leaves anomalies such as a loss to the checkers of the workload."""

from collections.abc import Iterable
from typing import Final

import msgspec
import numpy as np

from quorumquake.checkers.drill.attempts import NEVER, Attempts, NamesAccounts, attempts_of
from quorumquake.checkers.drill.disaster.aftermath import down_until_recovered, with_aftermath
from quorumquake.checkers.drill.down import Downtime, measure_down, remarks_on
from quorumquake.checkers.drill.failure_times import FailureTimes, NoFigures, seconds, times_of
from quorumquake.checkers.drill.money import Money, periods_of
from quorumquake.checkers.drill.outages import regions_of
from quorumquake.checkers.drill.record import DrillRecord
from quorumquake.checkers.drill.service import (
    Load,
    flattering_p99,
    has_failures,
    patience_of,
    strained,
    why_no_baseline,
)
from quorumquake.checkers.drill.steps import steps_of
from quorumquake.checkers.payments.audit import audit_of
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import READ
from quorumquake.harness.core.text import count, listed, lower_first, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.history import History
from quorumquake.harness.records.drill.disasters import DISASTERS
from quorumquake.harness.records.drill.entries import DRILL, Begin, Ended, Entry, Started
from quorumquake.harness.records.drill.table import DRILL_CHECKER, Row, Table

_MOST_DUE: Final = 1_000_000  # the most payments that were due but never began; each takes memory
_INSTANT_NS: Final = 5 * SECOND  # the shortest period of a row with steps: no payment is due in an instant
_CONTEXT_NS: Final = 30 * SECOND  # before a fault; these operations show how fast each region was


class DrillChecker:
    """Puts the ``Table`` of a drill into the details of its verdict, from the history and the record alone.

    The verdict is unknown if a row is unknown, a row that the user named did not run, or the record is damaged or cut.

    Args:
        entries: ``DRILL.read(...)``.
        workload: names the accounts of each operation.
        balance: the initial balance of each account; only a disaster needs it.
    """

    name = DRILL_CHECKER

    def __init__(self, entries: Iterable[Entry], workload: NamesAccounts, balance: int = 0) -> None:
        self._entries = entries
        self._balance = balance
        self._workload = workload

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict. It has no table if the record lacks the plan."""
        del context
        record = DrillRecord(self._entries)
        if record.begin is None:
            return Verdict(self.name, "unknown", note=record.damage or f"{DRILL.name} ends before the drill began")
        if record.begin.payments * history.time[-1] / SECOND > _MOST_DUE + 100 * history.n:
            return Verdict(self.name, "unknown", note=f"the rate in {DRILL.name} does not fit the history")
        table = _Drill(record, record.begin, history, self._workload).table(self._balance)
        unknown = [row for row in table.rows if row.state == "unknown"]
        missed = [row for row in table.rows if row.failure in record.skipped and record.skipped[row.failure].is_named]
        note = record.damage
        if unknown and not note:
            note = f"no figures for {listed([row.failure for row in unknown])}: {unknown[0].why}"
        elif missed and not note:
            note = f"the drill was asked for {listed([row.failure for row in missed])}, but {missed[0].why}"
        elif all(row.state == "skipped" for row in table.rows) and not note:
            note = f"no failure could be tried: {table.rows[0].why}"
        return Verdict(
            self.name,
            "unknown" if note else True,
            details={"table": msgspec.to_builtins(table)},
            note=note,
            shortfall=not record.damage,
        )


class _Drill:
    """One drill with all that its rows share."""

    def __init__(self, record: DrillRecord, begin: Begin, history: History, workload: NamesAccounts) -> None:
        self._record = record
        self._begin = begin
        self._history = history
        self._is_final = any(DISASTERS[name].is_final for name in record.started if name in DISASTERS)
        self._nemesis = history.nemesis_ops()
        self._end = int(history.time[-1])
        self._payments = attempts_of(history, "transfer", workload)
        self._reads = attempts_of(history, READ, workload)
        self._load = Load(self._payments, begin.payments)
        self._audit = audit_of(history)
        self._money = Money(self._payments, self._audit)
        baseline = record.baseline
        self._usual_time = (baseline.start, baseline.end) if baseline and baseline.end <= self._end else None
        self._baseline = self._load.service(*self._usual_time) if self._usual_time else None

    def table(self, balance: int) -> Table:
        record = self._record
        writes: dict[str, Downtime] = {}
        rows = {name: self._row_without_start(name) for name in self._begin.failures}
        for name in record.started:
            try:
                writes[name] = self._down(self._payments, self._times(name))
            except NoFigures as reason:
                rows[name] = Row(name, "unknown", str(reason))
        row_times = [self._row_times(name, writes.get(name)) for name in record.started]
        for name, period in zip(record.started, periods_of(row_times), strict=True):
            if name in writes:
                rows[name] = self._measured(name, writes[name], (0, NEVER) if name in DISASTERS else period)
            if name in DISASTERS and record.struck:
                rows[name] = with_aftermath(rows[name], self._history, record, self._audit, balance)
        first_start = min((started.time for started in record.started.values()), default=NEVER)
        placement = next((snapshot for snapshot in reversed(record.snapshots) if snapshot.time <= first_start), None)
        table = Table(
            self._begin.payments,
            [self._named(row) for row in rows.values()],
            self._baseline,
            accounts=len(placement.of_accounts) if placement else 0,
            regions=len(set(placement.of_accounts)) if placement else 0,
            all_regions=placement.total if placement else 0,
            lost=self._money.lost(0, NEVER),
        )
        return msgspec.structs.replace(table, remarks=self._remarks_on(table))

    def _named(self, row: Row) -> Row:
        title, digest = (texts.get(row.failure, "") for texts in (self._begin.titles, self._begin.digests))
        return msgspec.structs.replace(row, title=printable(title, 200), digest=digest)

    def _row_without_start(self, name: str) -> Row:
        if skipped := self._record.skipped.get(name):
            return Row(name, "unknown" if skipped.is_spoilt else "skipped", printable(skipped.why, 400))
        return Row(name, "unknown", self._record.damage or "the drill ended before this failure")

    def _times(self, name: str) -> FailureTimes:
        """Return the times of a failure that has started. Raises NoFigures."""
        record = self._record
        started, ended = record.started[name], record.ended.get(name)
        if ended is None or ended.time > self._end:
            raise NoFigures(record.damage or "the drill ended during this failure")
        if self._is_final and record.recovered is None:
            raise NoFigures(printable(ended.why_unsettled, 400) or "the recovery did not finish")
        usual = self._baseline
        if usual and (why_not := why_no_baseline(usual.due, usual.failed, self._begin.payments)):
            raise NoFigures(why_not)
        limit = min((other.time for other in record.started.values() if other.time > started.time), default=self._end)
        times = times_of(started, ended, max(limit, ended.time), self._nemesis)
        accounts = np.concatenate((self._payments.accounts.ravel(), self._reads.accounts.ravel()))
        if not record.snapshots or accounts.max(initial=0) >= len(record.snapshots[0].of_accounts):
            raise NoFigures("the record does not say in which regions the accounts lie")
        if not ((self._payments.start >= times.start) & (self._payments.start < times.end)).any():
            raise NoFigures("no payment began during this failure")
        return times

    def _down(self, attempts: Attempts, times: FailureTimes) -> Downtime:
        near = attempts.where((attempts.end >= times.start - _CONTEXT_NS) & (attempts.start < times.limit))
        regions = regions_of(near, self._record.snapshots, times.start, times.end)
        return (down_until_recovered if self._is_final else measure_down)(regions, times, patience_of(self._baseline))

    def _row_times(self, name: str, writes: Downtime | None) -> tuple[int, int, int]:
        """Return when a row started, when the cluster had recovered, and when the row ended."""
        ended = self._record.ended.get(name)
        end = ended.time if ended else NEVER
        if writes is None or ended is None:
            return self._record.started[name].time, end, end
        recovered = max(writes.end, writes.times.repaired, ended.whole[1]) if ended.whole else end
        return writes.times.start, recovered, end

    def _measured(self, name: str, writes: Downtime, period: tuple[int, int]) -> Row:
        record, times = self._record, writes.times
        ended = record.ended[name]
        span = (times.start, max(times.repair, writes.end, times.start + _INSTANT_NS if times.has_steps else 0))
        service = self._load.service(*span)
        in_doubt, committed = self._money.in_doubt(*period)
        whole = ended.whole
        lead = min([times.start, *(link.since for link in record.links)])  # the prelude of a disaster
        return Row(
            name,
            "measured",
            nodes=list(times.nodes),
            lasted=(times.repair - times.start) / SECOND,
            held=None if name in DISASTERS else times.held / SECOND,
            lost=self._money.lost(*period),
            in_doubt=in_doubt,
            committed=committed,
            down=writes.down,
            reads_down=self._down(self._reads, times).down if len(self._reads.start) else None,
            service=service,
            whole_again=whole and seconds(whole[0] - times.repaired, whole[1] - times.repair),
            steps=steps_of(record.started[name], record, writes),
            curve=self._load.curve(times.start, times.end, writes.of_regions, times.start - lead),
            remarks=[
                *(strained if self._is_final else self._load.limits)(*span, record.strains),
                *remarks_on(writes),
                *flattering_p99(service, self._baseline),
                *_remarks_on_state(record.started[name], ended),
            ],
        )

    def _remarks_on(self, table: Table) -> list[str]:
        found = []
        if self._usual_time and (baseline := self._baseline):
            if has_failures(baseline):
                failed = f"{baseline.failed:,} of {count(baseline.due, 'payment')} failed"
                found.append(f"Even without a fault, the rate was not kept: {failed}.")
            limits = self._load.limits(*self._usual_time, self._record.strains)
            found += [f"In the baseline, {lower_first(limit)}" for limit in limits]
        if table.lost is None:
            found.append(f"Losses are unknown, because {self._audit.doubt}.")
        elif table.lost.count and not self._record.struck:
            found.append(
                "The audit ran at the end, so a row has the lost transfers that were acknowledged in its time."
            )
            if outside := table.lost.count - sum(row.lost.count for row in table.rows if row.lost):
                found.append(f"No row has {outside:,} of the {count(table.lost.count, 'lost transfer')}.")
        return found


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
