"""Reads ``series.jsonl`` into spans of time. Where no span lies, nothing was measured."""

import contextlib
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

import msgspec

from quorumquake.harness.core.record import Folder, UnusableRecord
from quorumquake.harness.core.text import abridged, listed, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.series import LEAST_IDLE, PD_LEADER, SERIES, UP, Sample, Server
from quorumquake.reports.document.model import Note

MEASURES: Final = ("leaders", "lag", "slow", "cpu", "memory")  # fields of ``Server``
EVICTED: Final = "evicted"

_MOST_READINGS: Final = 400_000  # of one server at one time
_MOST_SERVERS: Final = 200
_NAME: Final = 40  # characters
_NAMED_EVICTIONS: Final = 3
_LONG_OVERLOAD_NS: Final = 10 * SECOND


class Span[V: (float, str)](NamedTuple):
    """A value between two times of the history, in ns."""

    begin: int
    end: int
    value: V


class Series(msgspec.Struct):
    """What the servers and the machine did. Each list is in the order of time.

    Attributes:
        measures: by each of ``MEASURES``, and then by the server.
        views: PD's view of each store: its state, ``EVICTED``, or both.
        busy: the share of the CPU time that the machine of the harness used.
    """

    measures: dict[str, dict[str, list[Span[float]]]] = {}
    views: dict[str, list[Span[str]]] = {}
    pd_leaders: list[Span[str]] = []
    sync_states: list[Span[str]] = []
    busy: list[Span[float]] = []

    def add(self, node: str, server: Server, times: tuple[int, int]) -> None:
        """Append what a sample says of one server."""
        if server.state == PD_LEADER:
            _extend(self.pd_leaders, Span(*times, node))
        elif state := printable(server.state, _NAME):
            view = f"{EVICTED}, {state}".removesuffix(f", {UP}") if server.evicted else state
            _extend(self.views.setdefault(node, []), Span(*times, view))
        for measure in MEASURES:
            if (value := getattr(server, measure)) is not None:
                _extend(self.measures.setdefault(measure, {}).setdefault(node, []), Span(*times, value))

    def overloads(self) -> list[Span[str]]:
        """Return the times in which the machine had almost no idle CPU."""
        found: list[Span[str]] = []
        for begin, end, busy in self.busy:
            if busy > 1 - LEAST_IDLE:
                _extend(found, Span(begin, end, "overloaded"))
        return found


def read_series(folder: Folder | None, begin: int = 0, end: int = 2**62) -> Series:
    """Return the series between two times, without damaged lines. They are empty if the run has recorded none."""
    series = Series()
    names: dict[str, str] = {}
    for sample in sorted(_read_samples(folder) if folder else (), key=lambda sample: sample.time):
        times = max(sample.since, begin), min(sample.time, end)
        if times[0] >= times[1]:
            continue
        if sample.idle is not None:
            _extend(series.busy, Span(*times, round(1 - sample.idle, 3)))
        if sample.sync_state:
            _extend(series.sync_states, Span(*times, printable(sample.sync_state, _NAME)))
        for name, server in sample.servers.items():
            if name not in names and len(names) >= _MOST_SERVERS:
                continue
            series.add(names.get(name) or names.setdefault(name, printable(name, _NAME)), server, times)
    return series


def _read_samples(folder: Folder) -> Iterator[Sample]:
    readings = 0
    with contextlib.suppress(UnusableRecord):
        for sample in SERIES.read(folder).sound():
            if (readings := readings + len(sample.servers) + 1) > _MOST_READINGS:
                return
            yield sample


def _extend[V: (float, str)](spans: list[Span[V]], span: Span[V]) -> None:
    """Append a span, or prolong the last one if that has the same value and no gap lies between them."""
    if spans and spans[-1].end >= span.begin and spans[-1].value == span.value:
        spans[-1] = spans[-1]._replace(end=span.end)
    else:
        spans.append(span._replace(begin=max(span.begin, spans[-1].end)) if spans else span)


def series_notes(series: Series) -> list[Note]:
    """Return a heading and a sentence for evictions, and for an overload. Both can look like the effect of a fault."""
    notes: list[Note] = []
    evicted = {
        store: found
        for store, views in series.views.items()
        if (found := [view for view in views if view.value.startswith(EVICTED)])
    }
    if evicted:
        named = abridged([f"{store} ({_period(spans)})" for store, spans in evicted.items()], _NAMED_EVICTIONS)
        notes.append(Note("eviction", f"PD kept leaders away from {listed(named)}, which it considered slow."))
    overloads = series.overloads()
    longest = max(overloads, key=lambda span: span.end - span.begin, default=None)
    if longest and longest.end - longest.begin >= _LONG_OVERLOAD_NS:
        text = (
            f"The machine of the harness had almost no idle CPU for {_length(overloads) / _length(series.busy):.0%} of "
            f"the time, longest {_period([longest])}. That, and not a fault, may explain slow or failed operations."
        )
        notes.append(Note("overloaded machine", text))
    return notes


def _length[V: (float, str)](spans: Iterable[Span[V]]) -> int:
    return sum(span.end - span.begin for span in spans)


def _period(spans: list[Span[str]]) -> str:
    begin, end = spans[0].begin, spans[-1].end
    words = "from {:,.0f} s to {:,.0f} s" if _length(spans) == end - begin else "between {:,.0f} s and {:,.0f} s"
    return words.format(begin / SECOND, end / SECOND)
