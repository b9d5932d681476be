"""Counts the workload's operations of each second. Times are in ns."""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

from quorumquake.checkers.outages.writes import Layout
from quorumquake.harness.core.figure import percentile
from quorumquake.harness.core.op import DUE, FAIL, INFO, INVOKE, OK, PART, READBACK, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.live.writes import RecentWrites
from quorumquake.harness.records.borders import BorderChange
from quorumquake.harness.records.live import WINDOW_S, Load

_OUTCOMES: Final = frozendict({OK: "ok", FAIL: "failed", INFO: "info"})


@dataclass(slots=True)
class _Second:
    """The operations that completed in one second."""

    outcomes: Counter[str] = field(default_factory=Counter)
    p99_ms: float | None = None


class RecentLoad:
    """The last ``WINDOW_S`` seconds of the load. Without a layout, it knows no regions.

    ``changes`` returns the splits and merges so far.

    Attributes:
        totals: the operations since the start, by outcome.
        last: when the latest of them completed.
    """

    def __init__(self, layout: Layout | None, changes: Callable[[], Sequence[BorderChange]] = tuple) -> None:
        self.totals = dict.fromkeys(_OUTCOMES.values(), 0)
        self.last = 0
        self._writes = RecentWrites(layout, changes) if layout else None
        self._seconds: dict[int, _Second] = {}
        self._current = 0  # the second of ``_latencies``
        self._latencies: list[int] = []
        self._due: dict[int | str, int] = {}  # of the open operations, by process
        self._shown: tuple[Load, dict[int, str]] = Load(), {}
        self._shown_until = 0

    def observe(self, op: Op) -> None:
        """Count an entry of a client, unless the harness has made its operation for a check."""
        if op.type == INVOKE:
            if _is_load(op):
                self._begin(op)
        elif (due := self._due.pop(op.process, None)) is not None:
            self._complete(op, due)

    def _begin(self, op: Op) -> None:
        due = op.value.get(DUE) if isinstance(op.value, dict) else None
        self._due[op.process] = due if type(due) is int and 0 <= due <= op.time else op.time
        if self._writes:
            self._writes.begin(op)

    def _complete(self, op: Op, due: int) -> None:
        self._advance(op.time // SECOND)
        second = self._second(self._current)
        second.outcomes[op.type] += 1
        self.totals[_OUTCOMES[op.type]] += 1
        self.last = op.time
        if op.type == OK:
            self._latencies.append(op.time - due)
        if self._writes:
            self._writes.complete(op)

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
        if (end := recorded_until // SECOND) != self._shown_until:
            self._advance(end)
            window = range(max(self._current - WINDOW_S, 0), end)
            seconds = [self._seconds.get(number) or _Second() for number in window]
            ok, failed, info = ([second.outcomes[kind] for second in seconds] for kind in _OUTCOMES)
            load = Load(window.start, ok, failed, info, [second.p99_ms for second in seconds])
            self._shown = load, self._writes.letters(window, recorded_until) if self._writes else {}
            self._shown_until = end
        return self._shown


def _is_load(op: Op) -> bool:
    """Whether an invocation belongs to the load, and not to a check or to the upkeep of epochs."""
    is_of_epochs = op.is_between_epochs or PART in (op.ext or ())
    return not (op.f == READBACK or op.is_final or op.is_uncounted or is_of_epochs)
