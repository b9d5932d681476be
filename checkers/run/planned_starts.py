"""Finds out from a history when the operations of its load were due, and which never began. Times are in ns.

Under a fixed rate, an operation waits if all clients are busy, and the harness drops those that fall due meanwhile.
Latencies that leave these out hide an outage: that is coordinated omission. Only time in which all clients waited for
the cluster counts, so a slow harness adds nothing. An operation that began has its planned start in the history. Where
the generator skipped a span of its plan, one operation never began for each mean gap in that span.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import Calls, calls_of, f_code
from quorumquake.checkers.run.coverage import begin_of_final_phase
from quorumquake.checkers.run.stats import clients_work
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.load_rate import LoadRate
from quorumquake.harness.core.op import DUE, HEAL_ALL, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.history import History

_AT_ONCE_NS: Final = 2 * MILLISECOND  # an operation that begins so soon after a client became free has waited for it
_UNPLANNED: Final = -1  # the planned start of an operation that has none
_ROUNDING: Final = 1e-6  # a sum of whole gaps may come out this much too low


class Lane(NamedTuple):
    """Client threads that get ``factor`` operations for each one of the rate.

    If ``is_even``, ``workloads/parts/fixed_rate.py`` plans them; otherwise ``stagger`` does, with random gaps.
    """

    threads: Sequence[int]
    factor: float = 1.0
    is_even: bool = False


class Pace(NamedTuple):
    """How a run planned its load, from ``begin_ns`` to ``limit_ns`` or longer. Without ``lanes``, it had no rate."""

    limit_ns: int
    rate: LoadRate = LoadRate(None)
    lanes: Sequence[Lane] = ()
    begin_ns: int = 0


class Load(NamedTuple):
    """The operations of the main phase.

    Attributes:
        calls: those that began.
        waits: how long each of them had waited for a client.
        never_began: for each of the others, how long all clients stayed busy after it was due.
        due: how many operations the rate asked for; 0 without a fixed rate.
    """

    calls: Calls
    waits: Longs
    never_began: Longs
    due: float


def spans_of(history: History) -> Longs:
    """Return a row for each operation of the clients: its start, its end and its process."""
    calls = calls_of(history)
    return np.column_stack((history.time[calls.invoked], ends_of(history, calls), history.process[calls.invoked]))


def load_of(history: History, pace: Pace, spans: Longs | None = None) -> Load:
    """Return the load of a run. For an epoch, ``spans`` adds the operations of other histories to its own."""
    spans = spans_of(history) if spans is None else spans
    healings = np.flatnonzero(history.f == f_code(history, HEAL_ALL))
    end = min([begin_of_final_phase(history), *healings[-1:].tolist()])
    every = calls_of(history)
    calls = every.where(clients_work(history)[every.invoked] & (every.invoked < end))
    waits = np.zeros(len(calls.invoked), np.int64)
    never_began: list[int] = []
    due = 0.0
    threads = sum(len(lane.threads) for lane in pace.lanes)
    for lane in pace.lanes:
        own, occupying = (np.isin(of % threads, lane.threads) for of in (history.process[calls.invoked], spans[:, 2]))
        if own.any():
            if busy := _Busy(spans[occupying], len(lane.threads)):
                waits[own], dropped = _queue(history, calls.invoked[own], busy, pace, lane)
                never_began += dropped.tolist()
            starts = history.time[calls.invoked[own]]
            due += lane.factor * _due_between(pace.rate, int(starts[0]), int(starts[-1]))
    return Load(calls, waits, np.array(never_began, np.int64), due)


def ends_of(history: History, calls: Calls) -> Longs:
    """Return the time of each completion, or the end of the history for an operation that is still open."""
    return history.time[calls.completed]  # -1 marks an open one


class _Busy:
    """The times in which at least ``clients`` of these operations were open."""

    def __init__(self, spans: Longs, clients: int) -> None:
        times = np.concatenate((spans[:, 1], spans[:, 0]))
        order = np.argsort(times, kind="stable")
        self._times = times[order]
        is_full = np.cumsum(np.where(order < len(spans), -1, 1)) >= clients
        self._so_far = np.append(0, np.cumsum(np.diff(self._times) * is_full[:-1]))

    def __bool__(self) -> bool:
        return bool(self._so_far[-1])

    def between(self, begins: Longs, ends: Longs) -> Longs:
        """Return how much of that lies between each begin and its end."""
        before, after = (np.interp(times, self._times, self._so_far) for times in (begins, ends))
        return np.rint(after - before).clip(min=0).astype(np.int64)


def _queue(history: History, invoked: Longs, busy: _Busy, pace: Pace, lane: Lane) -> tuple[Longs, Longs]:
    """Return the wait of each of these operations, and the waits of those that never began."""
    starts = history.time[invoked]
    rates = np.array([pace.rate.at(time) for time in starts.tolist()], float)
    gaps = np.rint(SECOND / (rates * lane.factor)).clip(min=1).astype(np.int64)
    dues = np.array([_due_of(op, lane) for op in history.ops_at(invoked, shallow=True)])
    if (dues == _UNPLANNED).all():
        dues = _guessed_dues(starts, gaps, busy.between(starts - _AT_ONCE_NS, starts) > 0)
    is_planned = dues != _UNPLANNED
    waits = busy.between(dues, starts) * is_planned
    starts, gaps, dues = starts[is_planned], gaps[is_planned], dues[is_planned]

    # A hole is a span that the plan skipped. It may be empty. Each start has one, and so has the end of the load.
    freed, gaps = np.append(starts, max(pace.limit_ns, int(starts[-1]))), np.append(gaps, gaps[-1])
    if lane.is_even:  # the generator drops the oldest operations, so the hole precedes the planned start
        begins, ends = np.append(0, dues), np.append(dues, freed[-1]) - gaps
    else:  # it begins the oldest operation, and then skips its plan until one gap before now
        begins, ends = np.append(dues, max(dues[-1], starts[-1] - gaps[-1])), freed - gaps
    begins = np.maximum(begins, pace.begin_ns - gaps)
    so_far = np.floor(np.cumsum(busy.between(begins, ends) / gaps) + _ROUNDING).astype(np.int64)
    hole = np.repeat(np.arange(len(freed)), np.diff(so_far, prepend=0))
    later_ones = so_far[hole] - 1 - np.arange(len(hole))
    return waits, busy.between(ends[hole] - later_ones * gaps[hole], freed[hole])


def _due_of(op: Op, lane: Lane) -> int:
    notes = op.value if lane.is_even else op.ext
    due = notes.get(DUE) if isinstance(notes, dict) else None
    return due if type(due) is int and 0 <= due <= op.time else _UNPLANNED


def _guessed_dues(starts: Longs, gaps: Longs, has_waited: Mask) -> Longs:
    """Return planned starts for a run of 0.7.0 or older, which recorded none, as if its random gaps had been even."""
    dues = starts.copy()
    for at in (np.flatnonzero(has_waited[1:]) + 1).tolist():
        dues[at] = min(max(dues[at - 1] + gaps[at], starts[at - 1]), starts[at])
    return dues


def _due_between(rate: LoadRate, begin: int, end: int) -> float:
    times = [begin, *(change.at for change in rate.changes if begin < change.at < end), end]
    return float(np.dot(np.diff(times), [rate.at(time) or 0 for time in times[1:]])) / SECOND
