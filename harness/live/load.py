"""Counts the workload's operations of each second, and notes which regions took writes. Times are in ns.

The rule for writes is that of ``checkers.run.write_outages``, applied to one entry at a time.
"""

import contextlib
from collections import Counter, defaultdict
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from typing import Final

from quorumquake.checkers.run.stats import NOTABLE_NS
from quorumquake.checkers.run.write_outages import ALL, Layout, lacked_service
from quorumquake.harness.core.figure import percentile
from quorumquake.harness.core.op import DUE, FAIL, INFO, INVOKE, OK, PART, READBACK, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.records.live import WINDOW_S, Load

MOST_REGIONS: Final = 100
_OUTCOMES: Final = {OK: "ok", FAIL: "failed", INFO: "info"}


@dataclass(slots=True)
class _Second:
    """The operations that completed in one second. ``lacked`` has the regions whose writes failed or waited in it."""

    outcomes: Counter[str] = field(default_factory=Counter)
    p99_ms: float | None = None
    served: set[int] = field(default_factory=set)
    lacked: set[int] = field(default_factory=set)


@dataclass(slots=True)
class _Call:
    """An open operation. ``passed`` says when a later write to each of its regions has succeeded."""

    start: int
    due: int
    regions: Collection[int]
    passed: dict[int, int] = field(default_factory=dict)


class RecentLoad:
    """The last ``WINDOW_S`` seconds of the load. Without a layout, it knows no regions.

    Attributes:
        totals: the operations since the start, by outcome.
        last: when the latest of them completed.
    """

    def __init__(self, layout: Layout | None) -> None:
        self.totals = dict.fromkeys(_OUTCOMES.values(), 0)
        self.last = 0
        self._layout = layout
        self._seconds: dict[int, _Second] = {}
        self._current = 0  # the second of ``_latencies``
        self._latencies: list[int] = []
        self._calls: dict[int | str, _Call] = {}  # by process
        self._waiting = defaultdict[int, dict[int | str, _Call]](dict)  # by region, the oldest first
        self._writing: set[str] = set()  # the names of the operations that were seen to write
        self._shown: tuple[Load, dict[int, str]] = Load(), {}
        self._shown_for: tuple[int, dict[int, int]] = 0, {}

    def observe(self, op: Op) -> None:
        """Count an entry of a client, unless the harness has made its operation for a check."""
        if op.type == INVOKE:
            if _is_load(op):
                self._begin(op)
        elif call := self._calls.pop(op.process, None):
            self._complete(op, call)

    def _begin(self, op: Op) -> None:
        due = op.value.get(DUE) if isinstance(op.value, dict) else None
        due = due if type(due) is int and 0 <= due <= op.time else op.time
        call = self._calls[op.process] = _Call(op.time, due, self._regions_of(op))
        for region in call.regions:
            self._waiting[region][op.process] = call

    def _complete(self, op: Op, call: _Call) -> None:
        self._advance(op.time // SECOND)
        second = self._second(self._current)
        second.outcomes[op.type] += 1
        self.totals[_OUTCOMES[op.type]] += 1
        self.last = op.time
        for region in call.regions:
            self._waiting[region].pop(op.process, None)
        regions, took = self._regions_of(op), op.time - call.start
        if op.type == OK:
            self._latencies.append(op.time - call.due)
            regions = () if ALL in regions else regions  # it has written nothing
            for region in (*regions, ALL) if regions else ():
                second.served.add(region)
                self._pass_earlier(region, call.start, op.time)
        if took > NOTABLE_NS if op.type == OK else lacked_service(op, took):
            for region in regions:
                until = call.passed.get(region, op.time) // SECOND
                for number in range(max(call.start // SECOND, self._current - WINDOW_S), until + 1):
                    self._second(number).lacked.add(region)

    def _regions_of(self, op: Op) -> Collection[int]:
        """Return the regions that an entry writes; ``ALL`` if such operations write, but the entry names no key."""
        with contextlib.suppress(Exception):  # a user's workload may raise anything
            if self._layout and (regions := self._layout.regions_of(op)):
                self._writing.add(op.f)
                return regions
        return (ALL,) if op.f in self._writing else ()

    def _pass_earlier(self, region: int, start: int, now: int) -> None:
        """Stop counting the writes that began before one that has succeeded: the region does not hold them up."""
        waiting = self._waiting[region]
        while waiting and waiting[process := next(iter(waiting))].start < start:
            waiting.pop(process).passed[region] = now

    def _second(self, number: int) -> _Second:
        return self._seconds.get(number) or self._seconds.setdefault(number, _Second())

    def _advance(self, number: int) -> None:
        """Close the current second if ``number`` is a later one, and forget those before the window."""
        if number <= self._current:
            return
        if self._latencies:
            self._second(self._current).p99_ms = round(percentile(self._latencies, 0.99) / MILLISECOND, 1)
        for old in range(self._current - WINDOW_S, min(number - WINDOW_S, self._current + 1)):
            self._seconds.pop(old, None)
        self._current, self._latencies = number, []

    def window(self, recorded_until: int) -> tuple[Load, dict[int, str]]:
        """Return the whole seconds so far, and ``Region.writes`` by each region's place among the split keys."""
        end, hanging = recorded_until // SECOND, self._hanging(recorded_until)
        if (end, hanging) != self._shown_for:
            self._advance(end)
            window = range(max(self._current - WINDOW_S, 0), end)
            seconds = [self._seconds.get(number) or _Second() for number in window]
            ok, failed, info = ([second.outcomes[kind] for second in seconds] for kind in _OUTCOMES)
            load = Load(window.start, ok, failed, info, [second.p99_ms for second in seconds])
            self._shown = load, self._writes(window, seconds, dict(hanging)) if self._writing else {}
            self._shown_for = end, hanging
        return self._shown

    def _writes(self, window: range, seconds: Sequence[_Second], hanging: dict[int, int]) -> dict[int, str]:
        end = window.stop
        unnamed = hanging.pop(ALL, end)
        # Writes without known keys show an outage only if no region took a write.
        dead = [
            ALL not in second.served and (ALL in second.lacked or number >= unnamed)
            for number, second in zip(window, seconds, strict=True)
        ]

        def letters(region: int) -> str:
            since = hanging.get(region, end)
            return "".join(
                "+" if region in second.served else "-" if is_dead or region in second.lacked or at >= since else "."
                for at, second, is_dead in zip(window, seconds, dead, strict=True)
            )

        return {region: letters(region) for region in self._chosen(seconds, hanging)}

    def _hanging(self, now: int) -> dict[int, int]:
        """Return the second since which the oldest open write of each region waits, if that is notably long."""
        oldest = {region: next(iter(calls.values())).start for region, calls in self._waiting.items() if calls}
        return {region: start // SECOND for region, start in oldest.items() if now - start > NOTABLE_NS}

    def _chosen(self, seconds: Sequence[_Second], hanging: Collection[int]) -> Sequence[int]:
        """Return the regions to show. If there are too many, prefer those that were last without writes."""
        every = range(len(self._layout.split_keys) + 1 if self._layout else 0)
        if len(every) <= MOST_REGIONS:
            return every
        chosen = dict.fromkeys(hanging)
        for second in reversed(seconds):
            if len(chosen) < MOST_REGIONS:
                chosen |= dict.fromkeys(second.lacked - second.served - {ALL})
        return sorted([*chosen | dict.fromkeys(every[:MOST_REGIONS])][:MOST_REGIONS])


def _is_load(op: Op) -> bool:
    """Whether an invocation belongs to the load, and not to a check or to the upkeep of epochs."""
    is_of_epochs = op.is_between_epochs or PART in (op.ext or ())
    return not (op.f == READBACK or op.is_final or op.is_uncounted or is_of_epochs)
