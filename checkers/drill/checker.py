"""The checker of a drill: it measures, and leaves anomalies such as a loss to the checkers of the workload."""

from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from quorumquake.checkers.drill.attempts import NamesAccounts, attempts_of
from quorumquake.checkers.drill.baseline import Unserved
from quorumquake.checkers.drill.disaster.aftermath import with_aftermath
from quorumquake.checkers.drill.down import Downtime
from quorumquake.checkers.drill.failure_times import FailureTimes, NoFigures, times_of
from quorumquake.checkers.drill.meter import Meter, row_times
from quorumquake.checkers.drill.money import Money, periods_of
from quorumquake.checkers.drill.record import DrillRecord
from quorumquake.checkers.drill.service import Load, has_failures
from quorumquake.checkers.outages.regions import NEVER
from quorumquake.checkers.payments.audit import audit_of
from quorumquake.checkers.stalls.takeovers import readable, with_vacancies
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import READ
from quorumquake.harness.core.text import count, listed, lower_first, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.history import History
from quorumquake.harness.records.drill.disasters import DISASTERS
from quorumquake.harness.records.drill.entries import DRILL, Begin, Entry
from quorumquake.harness.records.drill.table import DRILL_CHECKER, Row, Table
from quorumquake.harness.records.stalls.takeovers import Vacancy

_MOST_DUE: Final = 1_000_000  # the most payments that were due but never began; each takes memory


class DrillChecker:
    """Puts the ``Table`` of a drill into the details of its verdict, from the history and the record alone.

    The verdict is unknown if a row lacks figures, a named row did not run, or the record is damaged or cut.

    Args:
        entries: ``DRILL.read(...)``.
        workload: names the accounts of each operation.
        balance: the initial balance of each account; only a disaster needs it.
        vacancies: ``TAKEOVERS.read(...)``.
    """

    name = DRILL_CHECKER

    def __init__(
        self, entries: Iterable[Entry], workload: NamesAccounts, balance: int = 0, vacancies: Iterable[Vacancy] = ()
    ) -> None:
        self._entries = entries
        self._vacancies = vacancies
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
        table = _Drill(record, record.begin, history, self._workload).table(self._balance, readable(self._vacancies))
        # An unknown row with figures had no takeover, which has a verdict of its own.
        unknown = [row for row in table.rows if row.state == "unknown" and row.down is None]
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
            assumed=[f"rate lowered to {table.payments:g} payments a second"] if record.lowered else [],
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
        payments, reads = (attempts_of(history, f, workload) for f in ("transfer", READ))
        self._rate = record.lowered.payments if record.lowered else begin.payments
        at_rate = payments.where(payments.due >= record.lowered.time) if record.lowered else payments
        self._load = Load(at_rate, self._rate)
        self._audit = audit_of(history)
        self._money = Money(payments, self._audit)
        baseline = record.baseline
        self._usual_time = (baseline.start, baseline.end) if baseline and baseline.end <= self._end else None
        self._baseline = self._load.service(*self._usual_time) if self._usual_time else None
        unserved = self._usual_time and Unserved.among(at_rate, self._rate, *self._usual_time)
        self._why_no_baseline = unserved.why_no_baseline() if unserved else ""
        self._meter = Meter(record, payments, reads, self._load, self._money, self._baseline, self._is_final)

    def table(self, balance: int, vacancies: Sequence[Vacancy]) -> Table:
        record = self._record
        writes: dict[str, Downtime] = {}
        rows = {name: self._row_without_start(name) for name in self._begin.failures}
        for name in record.started:
            try:
                writes[name] = self._meter.writes_down(self._times(name))
            except NoFigures as reason:
                rows[name] = Row(name, "unknown", str(reason))
        times = [row_times(start, record.ended.get(name), writes.get(name)) for name, start in record.started.items()]
        for name, period in zip(record.started, periods_of(times), strict=True):
            if name in writes:
                own = (0, NEVER) if name in DISASTERS else period
                started, ended = record.started[name], record.ended[name]
                row = self._meter.row(started, ended, writes[name], own)
                rows[name] = with_vacancies(row, vacancies, (started.time, ended.time), is_drill=True)
            if name in DISASTERS and record.struck:
                rows[name] = with_aftermath(rows[name], self._history, record, self._audit, balance)
        first_start = min((started.time for started in record.started.values()), default=NEVER)
        placement = record.regions_at(first_start)
        table = Table(
            self._rate,
            [self._named(row) for row in rows.values()],
            self._baseline,
            accounts=len(placement.of_accounts) if placement else 0,
            regions=len(set(placement.of_accounts)) if placement else 0,
            all_regions=placement.total if placement else 0,
            lost=self._money.lost(0, NEVER),
            is_overloaded=bool(self._why_no_baseline),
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
        if self._why_no_baseline:
            raise NoFigures(self._why_no_baseline)
        limit = min((other.time for other in record.started.values() if other.time > started.time), default=self._end)
        return times_of(started, ended, max(limit, ended.time), self._nemesis)

    def _remarks_on(self, table: Table) -> list[str]:
        found = []
        if self._record.lowered:
            rates = f"{self._begin.payments:g} payments a second even without a fault, so the drill sent {self._rate:g}"
            found.append(f"The cluster did not keep {rates}.")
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
