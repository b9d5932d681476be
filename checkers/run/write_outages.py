"""The longest time in which writes to one region were tried and none succeeded. Times are in ns.

A write counts as tried while it waits, unless it ends in a conflict or a refusal, or a later write to the region has
succeeded. A write to several regions counts for each. The regions are those that the workload asks for at the start:
later splits are unknown here, so a success in one part of such a region hides an outage of another part. A write whose
keys the history does not name counts only for ``ALL`` regions together.

Columns select the operations that are read from the file: the slow and the failed writes, and the successes near them.
"""

import bisect
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, NamedTuple

import msgspec
import numpy as np

from quorumquake.checkers.arrays import calls_of
from quorumquake.checkers.run.stats import NOTABLE_NS, Stats, forced_recoveries
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.op import FAIL, READBACK, SET_UP, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results

WRITE_OUTAGE: Final = "write_outage"  # in the details of ``Stats``
ALL: Final = -1
PAUSE_NS: Final = 2 * SECOND  # a longer time without an attempt ends an outage
_NO_SERVICE: Final = ("timeout", "unavailable", "undetermined")
_SAMPLE: Final = 20  # operations of one name that show whether such operations write
_TICK_NS: Final = 10 * MILLISECOND  # of the quick failures in such a time, one is read
_BATCH: Final = 4096  # operations that are read at once
_NEVER: Final = np.iinfo(np.int64).max


class Layout(NamedTuple):
    """Where a workload writes: the functions and the split keys of ``TxnWorkload``."""

    keys_to_write: Callable[[Op], Sequence[Any]]
    stored_key: Callable[[Any, int], bytes | None]
    split_keys: Sequence[bytes]

    def regions_of(self, op: Op) -> dict[int, Any]:
        """Return the regions that an operation writes, each with one of its keys there."""
        stored = ((key, self.stored_key(key, op.epoch)) for key in self.keys_to_write(op))
        return {bisect.bisect_right(self.split_keys, data): key for key, data in stored if data is not None}


class WriteOutage(msgspec.Struct, frozen=True):
    """An outage of writes. ``key`` is a key of its region that a write waited for; None if no region is known."""

    begin_ns: int
    end_ns: int
    key: Any = None

    @property
    def length(self) -> int:
        """Length in ns."""
        return self.end_ns - self.begin_ns


class RegionWrites(msgspec.Struct):
    """The writes to one region in one history. Those of the epochs of a run can be put together.

    Attributes:
        outages: those of more than ``NOTABLE_NS``.
        served: the first and the last of successes that follow each other within ``NOTABLE_NS``.
    """

    region: int
    outages: list[WriteOutage]
    served: list[tuple[int, int]]


def lacked_service(op: Op, took: int) -> bool:
    """Whether the last entry of an unsuccessful operation shows that the cluster did not serve it.

    Conflicts and refusals do not, and neither does an operation that was cut short at once.
    """
    return op.error_word in _NO_SERVICE or (op.type != FAIL and took > NOTABLE_NS)


def writes_by_region(history: History, layout: Layout, *, is_whole: bool = True) -> list[RegionWrites]:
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
    is_ok, is_slow = calls.outcome == OK_CODE, end - start > NOTABLE_NS
    failed = np.flatnonzero(~is_ok & ~is_slow)
    suspects = np.union1d(np.flatnonzero(is_slow), failed[np.diff(start[failed] // _TICK_NS, prepend=-1) > 0])

    tried: dict[int, list[tuple[int, Any]]] = defaultdict(list)
    for at, op in _read(history, entry, suspects):
        regions = layout.regions_of(op)
        if regions if is_ok[at] else lacked_service(op, int(end[at] - start[at])):
            for region, key in (regions | {ALL: None}).items():
                tried[region].append((at, key))
    waits = np.array([at for at, _ in tried[ALL]], np.int64)
    is_near = _within(end, start[waits], end[waits] + PAUSE_NS) if is_whole else True
    served: dict[int, list[int]] = defaultdict(list)
    for at, op in _read(history, entry, np.flatnonzero(is_ok & is_near)):
        if regions := layout.regions_of(op):
            for region in (*regions, ALL):
                served[region].append(at)
    found = [_of_region(region, start, end, tried[region], served[region]) for region in sorted({ALL, *tried, *served})]
    return found + [RegionWrites(ALL, [WriteOutage(*span)], []) for span in forced_recoveries(history)]


def _are_writes(history: History, invoked: Longs, completed: Longs, layout: Layout) -> Mask:
    """Mark the operations with a name under which keys are written. Successes show that best."""
    names = history.f[invoked]
    writing = []
    for code, name in enumerate(history.f_names):
        ended = completed[(names == code) & (completed >= 0)]
        samples = (ended[history.type[ended] == OK_CODE], ended)
        places = (at for each in samples for at in each[:: len(each) // _SAMPLE + 1].tolist())
        if name not in (READBACK, SET_UP) and any(layout.regions_of(history.op(at)) for at in places):
            writing.append(code)
    return np.isin(names, writing)


def _read(history: History, entry: Longs, chosen: Longs) -> Iterable[tuple[int, Op]]:
    for first in range(0, len(chosen), _BATCH):
        batch = chosen[first : first + _BATCH]
        yield from zip(batch.tolist(), history.ops_at(entry[batch]), strict=True)


def _within(times: Longs, begins: Longs, ends: Longs) -> Mask:
    """Mark the times that lie in any of the spans, whose ``begins`` ascend."""
    return times <= np.append([-1], np.maximum.accumulate(ends))[np.searchsorted(begins, times, "right")]


def _of_region(region: int, start: Longs, end: Longs, tried: list[tuple[int, Any]], ok: list[int]) -> RegionWrites:
    """Find the outages of a region. ``tried`` and ``ok`` have positions in ``start`` and ``end``, ascending."""
    waits = [at for at, _ in tried]
    first_end = np.append(np.minimum.accumulate(end[ok][::-1])[::-1], [_NEVER])
    until = np.minimum(end[waits], first_end[np.searchsorted(start[ok], start[waits], "right")])
    times = np.sort(end[ok])
    firsts = np.flatnonzero(np.diff(times, prepend=-2 * NOTABLE_NS) > NOTABLE_NS)
    served = list(zip(times[firsts].tolist(), times[np.roll(firsts, -1) - 1].tolist(), strict=True))
    attempts = map(WriteOutage, start[waits].tolist(), until.tolist(), (key for _, key in tried))
    return RegionWrites(region, _outages(attempts, served), served)


def _outages(attempts: Iterable[WriteOutage], served: Sequence[tuple[int, int]]) -> list[WriteOutage]:
    """Cut the times that were ``served`` out of the attempts, and join what no success and no pause separates."""
    ordered = sorted(served)
    firsts = [*(first for first, _ in ordered), _NEVER]
    lasts: list[int] = np.maximum.accumulate([-1, *(last for _, last in ordered)]).tolist()
    gaps: dict[int, list[WriteOutage]] = defaultdict(list)  # by the number of served times before
    for each in sorted(attempts, key=lambda each: each.begin_ns):
        for gap in range(bisect.bisect_right(firsts, each.begin_ns), bisect.bisect_left(firsts, each.end_ns) + 1):
            begin, end = max(each.begin_ns, lasts[gap]), min(each.end_ns, firsts[gap])
            if begin > end:
                continue
            found = gaps[gap]
            if found and begin - found[-1].end_ns <= PAUSE_NS:
                found[-1] = msgspec.structs.replace(found[-1], end_ns=max(end, found[-1].end_ns))
            else:
                found.append(WriteOutage(begin, end, each.key))
    return [each for gap in sorted(gaps) for each in gaps[gap] if each.length > NOTABLE_NS]


def write_outage_details(writes: Sequence[RegionWrites] | None) -> dict[str, Any]:
    """Return the longest outage in the writes of one history or of several, for the details of ``Stats``.

    The value is None if there was no outage, and is missing if no writes are known.
    """
    if not writes:
        return {}
    parts: dict[int, list[RegionWrites]] = defaultdict(list)
    for each in writes:
        parts[each.region].append(each)
    found = [
        outage
        for _, own in sorted(parts.items())  # of equals, the one of ALL says most
        for outage in _outages((it for each in own for it in each.outages), [it for each in own for it in each.served])
    ]
    return {WRITE_OUTAGE: msgspec.to_builtins(max(found, key=lambda outage: outage.length, default=None))}


def write_outage_in(results: Results) -> WriteOutage | None:
    """Return the longest outage of writes in a run; None if it had none, or if that was not measured."""
    return msgspec.convert(results.details_of(Stats.name).get(WRITE_OUTAGE), WriteOutage | None)
