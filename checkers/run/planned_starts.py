"""Finds out from a history when the operations of its load were due, and which never began. Times are in ns.

Under a fixed rate, an operation waits if all clients are busy, and the harness drops those that fall due meanwhile.
Latencies that leave these out hide an outage: that is coordinated omission. Only time in which all clients waited for
the cluster counts, so a slow harness adds nothing. The gaps of ``--rate`` are random and not recorded; here they are
even, so a wait is exact to about one gap.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import Calls, calls_of, f_code
from quorumquake.checkers.run.coverage import begin_of_final_phase
from quorumquake.checkers.run.stats import clients_work
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.load_rate import LoadRate
from quorumquake.harness.core.op import HEAL_ALL
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.history import History

_AT_ONCE_NS: Final = 2 * MILLISECOND  # an operation that begins so soon after a client became free has waited for it


class Lane(NamedTuple):
    """Client threads that get ``factor`` operations for each one of the rate."""

    threads: Sequence[int]
    factor: float = 1.0


class Pace(NamedTuple):
    """How a run planned its load, until ``limit_ns`` or longer. Without ``lanes``, it had no fixed rate."""

    limit_ns: int
    rate: LoadRate = LoadRate(None)
    lanes: Sequence[Lane] = ()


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
            starts = history.time[calls.invoked[own]]
            waits[own], dropped = _queue(starts, _Busy(spans[occupying], len(lane.threads)), pace, lane)
            never_began += dropped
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

    def between(self, times: Longs) -> Longs:
        """Return how much of that lies between each of these ascending times and the next."""
        return np.diff(np.rint(np.interp(times, self._times, self._so_far)).astype(np.int64))


def _queue(starts: Longs, busy: _Busy, pace: Pace, lane: Lane) -> tuple[Longs, list[int]]:
    """Return the wait of each operation that began at ``starts``, and the waits of those that never began."""
    times = np.append(starts, max(pace.limit_ns, int(starts[-1])))
    blocked = busy.between(times)
    waits = np.zeros(len(times), np.int64)
    dropped: list[int] = []
    due, follows = 0, -1  # the next planned start, if the operation at ``follows`` was behind the plan
    for before in np.flatnonzero(blocked).tolist():
        begin, start = int(times[before]), int(times[before + 1])
        if not (rate := pace.rate.at(begin)):
            continue
        gap = max(round(SECOND / (rate * lane.factor)), 1)
        freed = begin + int(blocked[before])
        due = due if follows == before else begin + gap
        is_last = before + 1 == len(starts)
        has_waited = start - freed <= _AT_ONCE_NS or (freed - begin > 2 * gap and not is_last)
        if due >= freed or not has_waited:
            continue
        if not is_last:
            waits[before + 1], due = freed - due, due + gap
        missed = range(due, freed if is_last else freed - gap, gap)  # the harness catches up on one operation
        dropped += [freed - time for time in missed]
        due, follows = due + len(missed) * gap, before + 1
    return waits[:-1], dropped


def _due_between(rate: LoadRate, begin: int, end: int) -> float:
    times = [begin, *(change.at for change in rate.changes if begin < change.at < end), end]
    return float(np.dot(np.diff(times), [rate.at(time) or 0 for time in times[1:]])) / SECOND
