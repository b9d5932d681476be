"""Shows for each second which regions took writes, and which had an outage. Times are in ns."""

import contextlib
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Any, Final

from quorumquake.checkers.outages.detector import patience_for
from quorumquake.checkers.outages.writes import Layout, Write, lacked_service, outages_of
from quorumquake.harness.core.op import OK, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.records.borders import BorderChange
from quorumquake.harness.records.live import WINDOW_S

MOST_REGIONS: Final = 100
_REVISED_S: Final = 5  # later writes can still change the letters of so many seconds
_CONTEXT_S: Final = 5  # before those, the detector sees the writes too
_TICK_NS: Final = 50 * MILLISECOND  # of a region's quick writes with one outcome in such a time, it sees one
_QUICK_NS: Final = patience_for(0)


class RecentWrites:
    """The writes of the last seconds. A region is known by its place among the split keys, with all that splits off.

    Args:
        layout: names the keys of an operation.
        changes: returns the splits and merges so far.
    """

    def __init__(self, layout: Layout, changes: Callable[[], Sequence[BorderChange]]) -> None:
        self._layout = layout
        self._changes = changes
        self._writing: set[str] = set()  # the names of the operations that were seen to write
        self._open: dict[int | str, tuple[Op, dict[bytes, Any]]] = {}  # by process
        self._ended: list[Write] = []
        self._ticks: dict[tuple[object, ...], int] = {}
        self._served = defaultdict[int, set[int]](set)  # by second
        self._down = defaultdict[int, set[int]](set)
        self._judged = 0  # the first second that the detector has not seen whole

    def begin(self, op: Op) -> None:
        """Take an invocation."""
        self._open[op.process] = op, self._keys_of(op)

    def complete(self, op: Op) -> None:
        """Take the completion of an operation that has begun."""
        start, keys = self._open.pop(op.process)[0].time, self._keys_of(op)
        is_ok = op.type == OK
        if not (keys if is_ok else op.f in self._writing and lacked_service(op, op.time - start)):
            return
        places = {self._place(key) for key in keys}
        if is_ok:
            self._served[op.time // SECOND] |= places
        kinds, tick = [(is_ok, place) for place in places or [None]], op.time // _TICK_NS
        if op.time - start > _QUICK_NS or any(self._ticks.get(kind) != tick for kind in kinds):
            self._ticks |= dict.fromkeys(kinds, tick)
            self._ended.append(Write(start, op.time, is_ok, not is_ok, keys))

    def _keys_of(self, op: Op) -> dict[bytes, Any]:
        with contextlib.suppress(Exception):  # a user's workload may raise anything
            if keys := self._layout.keys_of(op):
                self._writing.add(op.f)
                return keys
        return {}

    def _place(self, key: bytes) -> int:
        return bisect_right(self._layout.split_keys, key)

    def letters(self, window: range, now: int) -> dict[int, str]:
        """Return ``Region.writes`` for these whole seconds, by the place of each region; empty if nothing writes."""
        self._judge(range(max(self._judged - _REVISED_S, window.start), window.stop), now)
        for by_second in (self._served, self._down):
            for second in [second for second in by_second if second < window.stop - WINDOW_S]:
                del by_second[second]
        seconds = [(self._down.get(second, ()), self._served.get(second, ())) for second in window]
        return {
            place: "".join("-" if place in down else "+" if place in served else "." for down, served in seconds)
            for place in (self._chosen(window) if self._writing else ())
        }

    def _judge(self, seconds: range, now: int) -> None:
        """Let the detector decide on these seconds, and drop the writes that it will not need again."""
        waiting = [
            Write(op.time, now, is_ok=False, is_unserved=True, keys=keys)
            for op, keys in self._open.values()
            if op.f in self._writing and lacked_service(op, now - op.time)
        ]
        since = (seconds.start - _CONTEXT_S) * SECOND
        since = min([since, *(write.start for write in (*waiting, *self._ended) if write.end >= since)])
        self._ended, self._judged = [write for write in self._ended if write.end >= since], seconds.stop
        for second in seconds:
            self._down.pop(second, None)
        writes = sorted([*self._ended, *waiting], key=lambda write: write.start)
        if all(write.is_ok and write.end - write.start <= _QUICK_NS for write in writes):
            return
        # Writes without known keys show an outage only if no region took a write.
        everywhere = range(len(self._layout.split_keys) + 1) if not all(write.keys for write in writes) else ()
        for first_key, outages, _ in outages_of(writes, self._layout.split_keys, self._changes()):
            places = set(everywhere if first_key is None else [self._place(first_key)])
            for outage in outages:
                first, last = outage.begin_ns // SECOND, outage.end_ns // SECOND
                for second in range(max(first, seconds.start), min(last + 1, seconds.stop)):
                    self._down[second] |= places if first < second < last else places - self._served[second]

    def _chosen(self, window: range) -> Sequence[int]:
        """Return the regions to show. If there are too many, prefer those that were last without writes."""
        every = range(len(self._layout.split_keys) + 1)
        if len(every) <= MOST_REGIONS:
            return every
        down = [place for second in reversed(window) for place in sorted(self._down.get(second, ()))]
        return sorted([*dict.fromkeys([*down, *every[:MOST_REGIONS]])][:MOST_REGIONS])
