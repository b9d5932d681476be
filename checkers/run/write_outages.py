"""The longest outage of writes in a run: reads the history for the detector, and puts epochs together. Times are in ns.

Columns select the operations that are read from the file: the slow and the failed writes, the successes near them, and
a sample of the other successes.
"""

import bisect
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any, Final

import msgspec
import numpy as np

from quorumquake.checkers.arrays import calls_of
from quorumquake.checkers.outages.detector import PAUSE, patience_for
from quorumquake.checkers.outages.regions import NEVER
from quorumquake.checkers.outages.writes import (
    Layout,
    Write,
    WriteOutage,
    Written,
    all_borders,
    lacked_service,
    outages_of,
)
from quorumquake.checkers.run.stats import NOTABLE_NS, Stats, forced_recoveries
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.grouping import group_by
from quorumquake.harness.core.op import READBACK, SET_UP, Op
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.harness.records.borders import BorderChange
from quorumquake.harness.records.results import Results

WRITE_OUTAGE: Final = "write_outage"  # in the details of ``Stats``
ALL: Final = -1
_SAMPLE: Final = 20  # operations of one name that show whether such operations write
_TICK_NS: Final = 10 * MILLISECOND  # of the quick failures in such a time, one is read
_FAR_TICK_NS: Final = 100 * MILLISECOND  # and so is one of the successes that are far from any trouble
_BATCH: Final = 4096  # operations that are read at once


class RegionWrites(msgspec.Struct):
    """The writes to one region in one history. Those of the epochs of a run can be put together.

    Attributes:
        region: its first key in hexadecimal, or ``ALL``. The summaries of older releases have its number.
        outages: those of more than ``NOTABLE_NS``.
        served: outside these, the first and the last of successes that follow each other within ``NOTABLE_NS``.
    """

    region: int | str
    outages: list[WriteOutage]
    served: list[tuple[int, int]]


def writes_by_region(
    history: History, layout: Layout, changes: Sequence[BorderChange] = (), *, is_whole: bool = True
) -> list[RegionWrites]:
    """Return the outages of each region; empty if no operation is known to write.

    For an epoch, ``is_whole`` is false: all its successes are read, because they may end an outage in another epoch.
    """
    calls = calls_of(history)
    calls = calls.where(_are_writes(history, calls.invoked, calls.completed, layout))
    if not len(calls.invoked):
        return []
    entry = np.where(calls.completed < 0, calls.invoked, calls.completed)
    start = history.time[calls.invoked]
    end = np.where(calls.completed < 0, history.time[-1], history.time[entry])
    is_ok = calls.outcome == OK_CODE
    usual = int(np.median((end - start)[is_ok])) if is_ok.any() else 0
    is_slow = end - start > patience_for(usual)
    writes: dict[int, Write] = {}
    borders = all_borders(layout.split_keys, changes)
    alike: dict[frozenset[int], dict[bytes, Any]] = {}  # quick successes in the same regions share their keys

    def read(chosen: Longs) -> None:
        for at, op in _read(history, entry, chosen):
            keys, (begun, ended) = layout.keys_of(op), (int(start[at]), int(end[at]))
            if is_ok[at] and not is_slow[at]:
                keys = alike.setdefault(frozenset(bisect.bisect_right(borders, key) for key in keys), keys)
            if keys if is_ok[at] else lacked_service(op, ended - begun):
                writes[at] = Write(begun, ended, bool(is_ok[at]), not is_ok[at], keys)

    read(np.union1d(np.flatnonzero(is_slow), _one_each(_TICK_NS, start, ~is_ok & ~is_slow)))
    suspects = np.array(list(writes), np.int64)
    is_near = _within(end, start[suspects] - PAUSE, end[suspects] + PAUSE) if is_whole else True
    read(np.union1d(np.flatnonzero(is_ok & ~is_slow & is_near), _one_each(_FAR_TICK_NS, start, is_ok & ~is_slow)))
    found = outages_of([writes[at] for at in sorted(writes)], layout.split_keys, changes, usual)
    return [*map(_of_region, found), *(RegionWrites(ALL, [WriteOutage(*it)], []) for it in forced_recoveries(history))]


def _one_each(tick: int, start: Longs, among: Mask) -> Longs:
    """Return the position of the first of these operations in each tick."""
    chosen = np.flatnonzero(among)
    return chosen[np.diff(start[chosen] // tick, prepend=-1) > 0]


def _are_writes(history: History, invoked: Longs, completed: Longs, layout: Layout) -> Mask:
    """Mark the operations with a name under which keys are written. Successes show that best."""
    names = history.f[invoked]
    writing = []
    for code, name in enumerate(history.f_names):
        ended = completed[(names == code) & (completed >= 0)]
        samples = (ended[history.type[ended] == OK_CODE], ended)
        places = (at for sample in samples for at in sample[:: len(sample) // _SAMPLE + 1].tolist())
        if name not in (READBACK, SET_UP) and any(layout.keys_of(history.op(at)) for at in places):
            writing.append(code)
    return np.isin(names, writing)


def _read(history: History, entry: Longs, chosen: Longs) -> Iterable[tuple[int, Op]]:
    for first in range(0, len(chosen), _BATCH):
        batch = chosen[first : first + _BATCH]
        yield from zip(batch.tolist(), history.ops_at(entry[batch]), strict=True)


def _within(times: Longs, begins: Longs, ends: Longs) -> Mask:
    """Mark the times that lie in any of the spans, whose ``begins`` ascend."""
    return times <= np.append([-1], np.maximum.accumulate(ends))[np.searchsorted(begins, times, "right")]


def _of_region(written: Written) -> RegionWrites:
    inner = np.array([(it.begin_ns, it.end_ns - 1) for it in written.outages], np.int64).reshape(-1, 2).T
    times = written.ok_ends[~_within(written.ok_ends, *inner)]  # a lone success ends no outage
    firsts = np.flatnonzero(np.diff(times, prepend=-2 * NOTABLE_NS) > NOTABLE_NS)
    served = list(zip(times[firsts].tolist(), times[np.roll(firsts, -1) - 1].tolist(), strict=True))
    return RegionWrites(ALL if written.first_key is None else written.first_key.hex(), written.outages, served)


def _joined(parts: Iterable[WriteOutage], served: Sequence[tuple[int, int]]) -> list[WriteOutage]:
    """Put the outages of a region together: an epoch's successes end those of another, and its outages prolong them."""
    ordered = sorted(served)
    firsts = [*(first for first, _ in ordered), NEVER]
    lasts: list[int] = np.maximum.accumulate([-1, *(last for _, last in ordered)]).tolist()
    gaps: dict[int, list[WriteOutage]] = defaultdict(list)  # by the number of served times before
    for outage in sorted(parts, key=lambda part: part.begin_ns):
        for gap in range(bisect.bisect_right(firsts, outage.begin_ns), bisect.bisect_left(firsts, outage.end_ns) + 1):
            begin, end = max(outage.begin_ns, lasts[gap]), min(outage.end_ns, firsts[gap])
            if begin > end:
                continue
            found = gaps[gap]
            if found and begin - found[-1].end_ns <= PAUSE:
                found[-1] = msgspec.structs.replace(found[-1], end_ns=max(end, found[-1].end_ns))
            else:
                found.append(WriteOutage(begin, end, outage.key))
    return [outage for gap in sorted(gaps) for outage in gaps[gap] if outage.length > NOTABLE_NS]


def write_outage_details(writes: Sequence[RegionWrites] | None) -> dict[str, Any]:
    """Return the longest outage in the writes of one history or of several, for the details of ``Stats``.

    The value is None if there was no outage, and is missing if no writes are known.
    """
    if not writes:
        return {}
    parts = group_by(writes, lambda part: part.region)
    found = [
        outage
        for own in parts.values()  # of equals, the one of ALL says most, and comes first
        for outage in _joined((it for part in own for it in part.outages), [it for part in own for it in part.served])
    ]
    return {WRITE_OUTAGE: msgspec.to_builtins(max(found, key=lambda outage: outage.length, default=None))}


def write_outage_in(results: Results) -> WriteOutage | None:
    """Return the longest outage of writes in a run; None if it had none, or if that was not measured."""
    return msgspec.convert(results.details_of(Stats.name).get(WRITE_OUTAGE), WriteOutage | None)
