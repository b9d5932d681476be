"""The servers' series and the rows of a drill, as ``Servers`` and ``Index.drillRows`` of ``scripts/types.d.ts``."""

import contextlib
from collections.abc import Sequence
from itertools import islice
from typing import Any, Final

from quorumquake.harness.config.capabilities import declared
from quorumquake.harness.core.record import Folder, UnusableRecord
from quorumquake.harness.core.text import printable
from quorumquake.harness.records.drill.entries import DRILL, Ended, Started
from quorumquake.reports.servers.series import MEASURES, Series, Span

_LEVELS: Final = 40_000  # of all measures and servers together
_TERMS: Final = 500  # of one row of states
_DRILL_ENTRIES: Final = 200_000


def describe_servers(series: Series, origin: int, length: int) -> dict[str, Any]:
    """Return the series for a timeline of this ``length``, with times since its ``origin``."""
    rows = 1 + sum(map(len, series.measures.values()))
    width = length * rows // _LEVELS

    def moved[V: (float, str)](spans: Sequence[Span[V]], most: int = _TERMS) -> list[tuple[int, int, V]]:
        return [(begin - origin, end - origin, value) for begin, end, value in spans[:most]]

    def levels(spans: Sequence[Span[float]]) -> list[tuple[int, int, float]]:
        return moved(_thinned(spans, width), 3 * _LEVELS // rows)

    measures = [(name, series.measures[name]) for name in MEASURES if name in series.measures]
    return {
        "busy": levels(series.busy),
        "overloads": moved(series.overloads()),
        "views": [(store, moved(spans)) for store, spans in series.views.items()],
        "pdLeaders": moved(series.pd_leaders),
        "syncStates": moved(series.sync_states),
        "measures": [(name, [(node, levels(spans)) for node, spans in nodes.items()]) for name, nodes in measures],
    }


def _thinned(spans: Sequence[Span[float]], width: int) -> list[Span[float]]:
    """Join neighbours up to this width, and keep their highest value. Every gap stays."""
    kept: list[Span[float]] = []
    for span in spans:
        if kept and kept[-1].end == span.begin and span.end - kept[-1].begin <= width:
            kept[-1] = Span(kept[-1].begin, span.end, max(kept[-1].value, span.value))
        else:
            kept.append(span)
    return kept


def declared_rows(folder: Folder | None, origin: int) -> list[tuple[str, list[tuple[int, int, str]]]]:
    """Return the rows of bands that the capabilities add, as in ``Index.ownRows``."""
    rows = (row for read in declared("bands") if folder for row in read(folder).items())
    return [
        (name, [(begin - origin, end - origin, printable(text, 200)) for begin, end, text in bands if end < 2**53])
        for name, bands in rows
        if bands
    ]


def read_drill_rows(folder: Folder | None, origin: int) -> list[tuple[int, int, str]]:
    """Return when each row of a drill began, when the wait after it ended, and its name."""
    began: dict[str, int] = {}
    rows: list[tuple[int, int, str]] = []
    with contextlib.suppress(UnusableRecord):
        for entry in islice(DRILL.read(folder).sound(), _DRILL_ENTRIES):
            if isinstance(entry, Started):
                began[entry.failure] = entry.time
            elif isinstance(entry, Ended) and 0 <= began.get(entry.failure, -1) <= entry.time < 2**62:
                rows.append((began[entry.failure] - origin, entry.time - origin, printable(entry.failure, 200)))
    return rows[:_TERMS]
