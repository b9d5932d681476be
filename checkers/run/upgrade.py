"""The steps of a rolling upgrade, and what each of them cost the clients."""

from collections.abc import Sequence
from typing import Any, Final

import msgspec
import numpy as np

from quorumquake.checkers.run.stats import NOTABLE_NS, clients_work, measure_recovery, outages
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.figure import percentile
from quorumquake.harness.core.op import UPGRADE
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.faults import InjectedFault, faults_of
from quorumquake.harness.history.history import History

LEAST: Final = 20  # successful operations, for a latency
_LEADERS: Final = ("leaders_before", "leaders_left", "leaders_back")

Span = tuple[int, int]


class Load(msgspec.Struct, frozen=True):
    """The successful operations of a time: quantiles of their latency in ns, and how many there were in a second."""

    p50_ns: int
    p95_ns: int
    ok_per_s: float


class UpgradeStep(msgspec.Struct, frozen=True, rename={"old": "from", "new": "to"}):
    """A node that was replaced by one of another release. All times are in ns.

    Attributes:
        old, new: the releases.
        start_ns, end_ns: when the step began and ended, since the start of the run.
        begun: whether the node was touched at all. If not, ``error`` says why.
        verified: whether the node was seen at work with the new release.
        error: why it was not; empty otherwise.
        during: the load that was under way at any time in the step; None if fewer than ``LEAST`` operations succeeded.
        before: the load before the step, without the times of faults and earlier steps; None likewise.
        outage_ns: the longest outage that overlaps the step; 0 if none lasted more than a second.
        recovery_ns: from the end of the step until every client had succeeded again; None if one did not.
        leaders_before: the regions that a store led before the step; None for a member of PD, or if it is not known.
        leaders_left: the regions that it still led when it was stopped, likewise; -1 if PD did not say.
        leaders_back: the regions that it led at the end of the step, likewise.
        unready: what the cluster still lacked at the end of the step; empty if it was whole.
    """

    node: str
    old: str
    new: str
    start_ns: int
    end_ns: int
    begun: bool
    verified: bool
    error: str = ""
    during: Load | None = None
    before: Load | None = None
    outage_ns: int = 0
    recovery_ns: int | None = None
    leaders_before: int | None = None
    leaders_left: int | None = None
    leaders_back: int | None = None
    unready: str = ""

    @property
    def forced(self) -> bool:
        """Whether a store was stopped that may still have led regions. Any release then has an outage."""
        return bool(self.leaders_left)


def upgrade_steps(history: History, threads: int = 0) -> list[UpgradeStep]:
    """Return the steps of the upgrade that a history records, in order. ``threads`` is as for ``measure_recovery``."""
    faults = faults_of(history)
    found = [fault for fault in faults if fault.kind == UPGRADE]
    if not found:
        return []
    measure_recovery(faults, history, threads)
    done = np.flatnonzero(clients_work(history) & (history.type == OK_CODE) & (history.pair >= 0))
    begun, ended = history.time[history.pair[done]], history.time[done]
    disturbed = sorted(_until_recovered(fault) for fault in faults if fault.targets)
    gaps = [(gap.begin, gap.end) for gap in outages(history, ()) if gap.length > NOTABLE_NS]
    return [
        _step(
            fault,
            during=_load(begun, ended, [(fault.start_ns, fault.end_ns)]),
            before=_load(begun, ended, _between(disturbed, fault.start_ns), whole=True),
            outage_ns=max((b - a for a, b in gaps if a <= fault.end_ns and b >= fault.start_ns), default=0),
        )
        for fault in found
    ]


def steps_around(steps: Sequence[UpgradeStep], begin_ns: int, end_ns: int) -> tuple[int, int]:
    """Return the numbers of the last step that ended before ``begin_ns``, and of the first that began after ``end_ns``.

    Steps count from 1: 0 is the time before the first one, and one more than their number the time after the last one.
    The steps between the two numbers overlap the time.
    """
    over = sum(step.end_ns < begin_ns for step in steps)
    return over, len(steps) + 1 - sum(step.start_ns > end_ns for step in steps)


def _step(fault: InjectedFault, **cost: Any) -> UpgradeStep:
    plan = fault.plan
    begun = bool(fault.targets)
    recovery = fault.recovery
    cost |= {name: found for name in _LEADERS if type(found := fault.measured.get(name)) is int}
    return UpgradeStep(
        node=str(plan.get("node", "")),
        old=str(plan.get("from", "")),
        new=str(plan.get("to", "")),
        start_ns=fault.start_ns,
        end_ns=fault.end_ns,
        begun=begun,
        verified=fault.verified,
        error="" if fault.error is None else str(fault.error),
        recovery_ns=recovery.last_ns if recovery and not recovery.failed else None,
        unready=str(fault.measured.get("unready", "")),
        **cost if begun else {},
    )


def _until_recovered(fault: InjectedFault) -> Span:
    recovery_ns = fault.recovery.last_ns if fault.recovery else None
    return fault.start_ns, fault.end_ns + (recovery_ns or 0)


def _between(spans: Sequence[Span], end: int) -> list[Span]:
    """Return the times between these spans, which are sorted, up to ``end``."""
    found: list[Span] = []
    since = 0
    for begin, until in spans:
        if since < min(begin, end):
            found.append((since, min(begin, end)))
        since = max(since, until)
    return found


def _load(begun: Longs, ended: Longs, spans: Sequence[Span], *, whole: bool = False) -> Load | None:
    """Return latency and throughput of the operations that overlap the ``spans``; None if they are too few.

    With ``whole``, the latency counts only operations that lie completely within one span.
    """
    chosen = np.zeros(len(begun), np.bool_)
    completed = 0
    for begin, end in spans:
        chosen |= (begun >= begin) & (ended <= end) if whole else (begun <= end) & (ended >= begin)
        completed += int(((ended >= begin) & (ended <= end)).sum())
    if chosen.sum() < LEAST:
        return None
    quantiles = [int(percentile((ended - begun)[chosen], share)) for share in (0.5, 0.95)]
    length = max(sum(end - begin for begin, end in spans), 1)
    return Load(*quantiles, ok_per_s=round(completed * SECOND / length, 3))
