"""Measures each group of faults as a row of a drill, during a lab and after it. Times are in ns."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np
from msgspec.structs import replace

from quorumquake.checkers.drill.attempts import Attempts, NamesAccounts, attempts_of
from quorumquake.checkers.drill.baseline import Unserved
from quorumquake.checkers.drill.failure_times import NoFigures, require_sound, times_among
from quorumquake.checkers.drill.meter import CONTEXT_NS, Meter
from quorumquake.checkers.drill.money import Money, periods_of
from quorumquake.checkers.drill.record import DrillRecord
from quorumquake.checkers.drill.service import Load, has_failures
from quorumquake.checkers.lab.course import CALM_NS, Course
from quorumquake.checkers.outages.regions import NEVER
from quorumquake.checkers.payments.audit import Audit, audit_of
from quorumquake.harness.core.op import HEAL_ALL, READ, REQUESTS, Op
from quorumquake.harness.core.record import UnusableRecord
from quorumquake.harness.core.text import count
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault, read_faults
from quorumquake.harness.history.history import History
from quorumquake.harness.records.costs import COSTS, CostEntry, Costs, Group, GroupCost, group_name
from quorumquake.harness.records.drill.entries import DRILL, Ended, Started
from quorumquake.harness.records.drill.table import Row, Service
from quorumquake.harness.records.orders import Rate

_CUT_SHORT: Final = "The lab ended before the cluster had recovered, so the figures may be too low."

type TitleOf = Callable[[Sequence[InjectedFault]], str]


def fault_id(op: Op) -> int | None:
    """Return the id of the fault that an entry of the nemesis injects or repairs; None for any other entry."""
    return op.value.get("id") if op.f not in REQUESTS and isinstance(op.value, dict) else None


@dataclass(frozen=True)
class Lab:
    """What is known of a lab. The operations need only cover the group that is measured, and its baseline.

    Attributes:
        until: the operations that were due before this time have ended.
        nemesis: the entries of the nemesis.
        audit: None while the lab runs.
    """

    course: Course
    record: DrillRecord
    payments: Attempts
    reads: Attempts
    until: int
    nemesis: Sequence[Op]
    title_of: TitleOf
    audit: Audit | None = None

    def is_whole(self, group: Group) -> bool:
        """Whether a group is over, and all its operations have ended."""
        return group.is_over and group.ended.time <= self.until

    def cost(self, group: Group, end: int) -> GroupCost | None:
        """Return the cost of a group; None if none of its faults could be injected. ``end`` is that of the history."""
        ids = set(group.faults)
        ops = [op for op in self.nemesis if fault_id(op) in ids or op.f == HEAL_ALL]
        faults = [fault for fault in read_faults(ops, end) if fault.error is None or not fault.healed]
        if not faults:
            return None
        if not self.is_whole(group):
            group = replace(group, ended=replace(group.ended, time=self.until, why_unsettled=""), is_over=False)
        rate = self.course.rate_at(group.start)
        baseline = None
        try:
            baseline = self._baseline(rate, group.start, group.ended.time)
            row = self._qualified(self._row(group, faults, ops, rate, baseline), group, faults, baseline)
        except NoFigures as reason:
            row = Row(group.ended.failure, "unknown", str(reason))
        row = replace(row, title=self.title_of(faults))
        return GroupCost(group.faults, group.start, max(group.ended.time, group.start), rate.rate, row, baseline)

    def _baseline(self, rate: Rate, start: int, end: int) -> Service:
        if self.course.rate_at(max(start, end - 1)) != rate:
            raise NoFigures("the rate changed before the cluster had recovered")
        if (times := self.course.baselines(start).get(rate.rate)) is None:
            calm = f"{CALM_NS // SECOND} s without a fault at {rate.rate:g} payments a second"
            raise NoFigures(f"a baseline needs {calm}, and the lab had none before")
        payments = self.payments.due_in(*times)
        if (unserved := Unserved.among(payments, rate.rate, *times)).are_too_many:
            raise NoFigures(f"{unserved.describe()}; try a lower rate")
        return Load(payments, rate.rate).service(*times)

    def _row(
        self, group: Group, faults: Sequence[InjectedFault], ops: Sequence[Op], rate: Rate, baseline: Service
    ) -> Row:
        start, end = faults[0].start_ns, group.ended.time
        require_sound([replace(fault, healed=True) for fault in faults if fault.error is None])  # some may go on
        payments, reads = (series.due_in(start - CONTEXT_NS, end) for series in (self.payments, self.reads))
        load = Load(payments.due_in(rate.time + 1, end), rate.rate, end)
        meter = Meter(self.record, payments, reads, load, Money(payments, self.audit), baseline)
        effect = min((op.time for op in ops if op.f.startswith("start-") and op.time > start), default=start)
        writes = meter.writes_down(times_among(faults, effect, group.ended, end))
        before = max((other.ended.time for other in self.course.groups if other.start < group.start), default=0)
        _, period = periods_of([(0, before, 0), (start, end, end if group.is_over else NEVER)])
        return meter.row(Started(start, group.ended.failure, group.faults), group.ended, writes, period)

    def _qualified(self, row: Row, group: Group, faults: Sequence[InjectedFault], baseline: Service) -> Row:
        """Add what a reader must know, and remove what the end of the lab has cut short."""
        remarks = list(row.remarks)
        if has_failures(baseline):
            remarks.append(f"Even without a fault, {baseline.failed:,} of {count(baseline.due, 'payment')} failed.")
        if self.audit is None:
            return replace(row, remarks=remarks)
        if not group.is_over:
            remarks.insert(0, _CUT_SHORT)
        for field, what in (("down", "Writes"), ("reads_down", "Reads")):
            # Only a wait that has reached its limit shows that service did not return.
            if (down := getattr(row, field)) and down.state == "never" and not group.ended.why_unsettled:
                row = replace(row, **{field: None})
                remarks.append(f"{what} were down for at least {down.seconds.least:.1f} s; their return was not seen.")
        if not all(fault.healed for fault in faults):  # the harness was killed
            row = replace(row, lasted=None, held=None, steps=[])
        return replace(row, remarks=remarks)


def measure_lab(
    history: History, entries: Iterable[CostEntry], rates: Sequence[Rate], workload: NamesAccounts, title_of: TitleOf
) -> Costs:
    """Return the costs of a lab that has ended. Raises UnusableRecord."""
    entries = list(entries)
    record = DrillRecord(entry for entry in entries if not isinstance(entry, Group))
    if record.damage:
        raise UnusableRecord(record.damage.replace(DRILL.name, COSTS.name))
    latest = {entry.ended.failure: entry for entry in entries if isinstance(entry, Group)}
    nemesis, end = history.nemesis_ops(), int(history.time[-1])
    groups = _with_all_faults(list(latest.values()), nemesis)
    if not groups:
        return Costs()
    payments, reads = (attempts_of(history, f, workload) for f in ("transfer", READ))
    still_open = np.concatenate([series.due[series.is_in_doubt & (series.end == end)] for series in (payments, reads)])
    until = int(still_open.min(initial=payments.due.max(initial=0) + 1))
    audit = audit_of(history)
    lab = Lab(Course(rates, groups), record, payments, reads, until, nemesis, title_of, audit)
    return Costs([cost for group in groups if (cost := lab.cost(group, end))], Money(payments, audit).lost(0, NEVER))


def _with_all_faults(groups: list[Group], nemesis: Sequence[Op]) -> list[Group]:
    """Add the faults that began after the last entry of the record."""
    known = {fault for group in groups for fault in group.faults}
    later = [(op.time, found) for op in nemesis if (found := fault_id(op)) is not None and found not in known]
    if not later:
        return groups
    (start, first), ids = later[0], list(dict.fromkeys(found for _, found in later))
    last = groups.pop() if groups and not groups[-1].is_over else Group(start, [], Ended(start, group_name(first)))
    return [*groups, replace(last, faults=[*last.faults, *ids])]
