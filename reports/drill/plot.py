"""The plot of one failure: the payments that succeeded, and their latency, second by second."""

import math
from itertools import pairwise
from typing import Any, Final

from markupsafe import Markup

from quorumquake.harness.records.drill.disasters import STRICT_STATES
from quorumquake.harness.records.drill.table import FAILURES, Row
from quorumquake.reports.figures import plots

_WIDTH: Final = 5.0  # inches; it fits a phone, and half a page
_PER_LETTER: Final = 0.016  # of the width
_THINNEST: Final = 0.005  # of the width, for a fault that takes an instant
_DECADES: Final = frozendict({0.001: "1 ms", 0.01: "10 ms", 0.1: "0.1 s", 1: "1 s", 10: "10 s", 100: "100 s"})


def row_plot(name: str, row: Row) -> Markup:
    """Return an SVG figure of a row that has a curve. ``name`` must be unique on the page."""
    edges = [*(second.at for second in row.curve), row.curve[-1].at + 1]

    shaded = times_in_force(row)
    states = row.aftermath.states if row.aftermath else []

    def draw(*all_axes: Any) -> None:
        *of_states, succeeded, slowest = all_axes
        _draw_succeeded(succeeded, row, edges)
        _draw_slowest(slowest, row, edges)
        for axes in (succeeded, slowest):
            axes.set_xlim(edges[0], edges[-1])
            for begin, end in shaded:
                width = max(end - begin, _THINNEST * (edges[-1] - edges[0]))
                axes.axvspan(begin, begin + width, color=plots.BAND, alpha=0.2, linewidth=0, zorder=0)
        succeeded.set_xticks([])
        for axes in of_states:
            _draw_states(axes, states, edges)
        slowest.locator_params(axis="x", nbins=7, integer=True)
        slowest.set_xlabel(f"seconds since the failure began{' (shaded: faults)' if shaded else ''}", fontsize=9.5)

    title = "The payments that succeeded and their latency, for each second around the fault"
    return plots.figure_of(name, title, [0.2, 0.9, 0.9] if states else [0.9, 0.9], draw, _WIDTH)


def times_in_force(row: Row) -> list[tuple[float, float]]:
    """Return when the faults of a row were in force. An older row says that only if it had a single fault."""
    if row.lasted is None or row.in_force:
        return [] if row.lasted is None else row.in_force
    is_single = row.held is None or abs(row.held - row.lasted) < 1 or (row.failure in FAILURES and not row.digest)
    return [(0, row.lasted)] if is_single else []


def _draw_states(axes: Any, states: list[tuple[float, str]], edges: list[int]) -> None:
    """Draw a bar for each state. PD has none after a forced recovery, so the last poll ends the last bar."""
    axes.set_title("PD's state of DR Auto-Sync")
    for (begin, state), (end, _) in pairwise(states):
        left, right = max(begin, edges[0]), min(end, edges[-1])
        if left < right:
            color = plots.OKAY if state in STRICT_STATES else plots.BAND
            axes.broken_barh([(left, right - left)], (0, 1), facecolor=color, alpha=0.3, edgecolor="white")
            if right - left > _PER_LETTER * len(state) * (edges[-1] - edges[0]):
                axes.text((left + right) / 2, 0.45, state, ha="center", va="center", fontsize=8.5)
    axes.set(xlim=(edges[0], edges[-1]), ylim=(0, 1), xticks=[], yticks=[])


def _draw_succeeded(axes: Any, row: Row, edges: list[int]) -> None:
    axes.set_title("payments due in this second that succeeded")
    shares = [100 * second.ok / second.due if second.due else math.nan for second in row.curve]
    _draw_steps(axes, edges, shares)
    axes.set_ylim(-4, 106)
    axes.set_yticks([0, 50, 100], ["0 %", "50 %", "100 %"])


def _draw_slowest(axes: Any, row: Row, edges: list[int]) -> None:
    """Draw the logarithms on a linear axis, which takes half the time of a logarithmic one."""
    axes.set_title("the slowest of them")
    levels = [math.nan if second.slowest is None else math.log10(max(second.slowest, 0.001)) for second in row.curve]
    known = [level for level in levels if not math.isnan(level)] or [-2.0]
    low, high = math.floor(min(known)), max(math.ceil(max(known)), 0)
    _draw_steps(axes, edges, levels)
    ticks = {round(math.log10(value)): label for value, label in _DECADES.items()}
    shown = [level for level in ticks if low <= level <= high]
    axes.set_yticks(shown, [ticks[level] for level in shown])
    axes.set_ylim(low - 0.1, high + 0.1)


def _draw_steps(axes: Any, edges: list[int], values: list[float]) -> None:
    """Draw each value over its second. A second without a value stays empty."""
    times = [time for pair in pairwise(edges) for time in pair]
    axes.plot(times, [value for value in values for _ in range(2)], color=plots.OKAY, linewidth=1.4)
