"""The costs on the page of a running lab. The work depends on the open group, and not on the length of the lab."""

from bisect import bisect_right
from collections import deque
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.drill.attempts import NamesAccounts
from quorumquake.checkers.drill.meter import CONTEXT_NS
from quorumquake.checkers.drill.recent import Recent
from quorumquake.checkers.drill.record import DrillRecord
from quorumquake.checkers.lab.costs import Lab, fault_id
from quorumquake.checkers.lab.course import CALM_NS, Course
from quorumquake.checkers.outages.regions import NEVER
from quorumquake.harness.core.load_rate import LoadRate
from quorumquake.harness.core.op import HEAL_ALL, NEMESIS, READ, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.costs import Group
from quorumquake.harness.records.live import Cost
from quorumquake.harness.records.orders import Rate
from quorumquake.harness.system import machine_clock
from quorumquake.reports.lab.words import live_cost, title_of

_SHOWN: Final = 20  # groups that are over
_KEPT_NS: Final = CONTEXT_NS + 5 * SECOND  # before a fault; that includes its longest baseline
_SHARE_OF_CORE: Final = 0.01
# The measuring of a larger group would delay the load.
MOST_PAYMENTS: Final = 50_000
_LONGEST_NS: Final = 600 * SECOND
_TOO_LONG: Final = "These faults last too long to be measured during the lab. The report will have their cost."
_NO_BASELINE: Final = (
    f"The cost of a fault that begins now stays unknown: its baseline needs {CALM_NS // SECOND} s without a fault"
    " at the current rate."
)
_NOT_RECOVERED: Final = "The cluster has not recovered yet, so another rate leaves the cost of the last fault unknown."


class CostsSoFar:
    """Measures the ``groups``, a list that the caller keeps up to date.

    Attributes:
        record: the caller adds the changes of the cluster to it.
    """

    def __init__(self, workload: NamesAccounts, rate: LoadRate, groups: Sequence[Group]) -> None:
        self.record = DrillRecord(())
        self._recent = Recent(workload)
        self._rate = rate
        self._groups = groups
        self._nemesis: list[Op] = []
        self._now = 0
        self._settled = 0  # so many groups need no more measuring
        self._of_settled = deque[Cost](maxlen=_SHOWN)
        self._of_others: list[Cost] = []
        self._measured: Group | None = None  # the last group, as it was then
        self._due = 0.0  # of the next measuring, on the monotonic clock

    def observe(self, op: Op) -> None:
        """Take an entry of the history."""
        self._now = op.time
        if op.process != NEMESIS:
            self._recent.observe(op)
        elif fault_id(op) is not None or op.f == HEAL_ALL:
            self._nemesis.append(op)

    def usual_accounts(self, time_ns: int) -> tuple[list[int], int] | None:
        """Return the accounts of the successes in the baseline of a fault, and its length; None if it has none."""
        course = self._course()
        if (times := course.baselines(time_ns).get(course.rate_at(time_ns).rate)) is None:
            return None
        begin, end = times
        return self._recent.attempts("transfer").due_in(begin, end).served_accounts(), end - begin

    def costs(self) -> list[Cost]:
        """Return the latest costs. They are measured about once a second, and less often if that takes long."""
        groups = self._groups
        if groups[self._settled :] and (
            machine_clock.monotonic() >= self._due or groups[-1].faults != self._last_faults()
        ):
            began = machine_clock.thread_time()
            self._measure()
            self._due = machine_clock.monotonic() + max((machine_clock.thread_time() - began) / _SHARE_OF_CORE, 1.0)
        return [*self._of_settled, *self._of_others]

    def warnings(self) -> dict[str, str]:
        """Return a sentence for each order that would now leave a cost unknown; see ``Snapshot.cost_warnings``."""
        course = self._course()
        open_group = next((group for group in self._groups[-1:] if not group.is_over), None)
        start = open_group.start if open_group else self._now  # a further fault joins the open group
        rate = course.rate_at(start)
        if rate != course.rate_at(self._now) or rate.rate not in course.baselines(start):
            return {"inject": _NO_BASELINE}
        return {"rate": _NOT_RECOVERED} if open_group else {}

    def _last_faults(self) -> list[int]:
        return self._measured.faults if self._measured else []

    def _course(self) -> Course:
        assert self._rate.first is not None
        changes = (Rate(change.at, change.rate) for change in self._rate.changes)
        return Course([Rate(0, self._rate.first), *changes], self._groups)

    def _measure(self) -> None:
        recent = self._recent
        payments, reads = recent.attempts("transfer"), recent.attempts(READ)
        lab = Lab(self._course(), self.record, payments, reads, recent.until, self._nemesis, title_of)
        self._measured, self._of_others = self._groups[-1], []
        for group in self._groups[self._settled :]:
            cost, is_final = lab.cost(group, self._now), lab.is_whole(group)
            self._settled += is_final
            if cost:
                (self._of_settled if is_final else self._of_others).append(live_cost(cost, is_final=is_final))

    def discard_old(self) -> None:
        """Keep only what the groups that are not settled and the future ones need."""
        until, record = self._recent.until, self.record
        self._give_up_long_group()
        starts = [*(group.start for group in self._groups[self._settled :]), until]
        since = min(starts) - _KEPT_NS
        course = self._course()
        self._recent.keep({(since, NEVER), *(times for at in starts for times in course.baselines(at).values())})
        self._nemesis = [op for op in self._nemesis if op.time >= since]
        del record.snapshots[: max(bisect_right(record.snapshots, since, key=lambda regions: regions.time) - 1, 0)]
        record.events = [event for event in record.events if event.time >= since]
        record.strains = [strain for strain in record.strains if strain.time >= since]

    def _give_up_long_group(self) -> None:
        if len(self._groups) <= self._settled:
            return
        start = self._groups[self._settled].start
        if self._now > start + _LONGEST_NS or (self._recent.attempts("transfer").due >= start).sum() > MOST_PAYMENTS:
            self._measure()
            self._of_settled += [
                replace(cost, figures=[], is_final=True, why_unknown=_TOO_LONG) for cost in self._of_others
            ]
            self._settled, self._of_others = len(self._groups), []
