"""Draws what each process did around one moment: a lane for each process, a bar for each operation.

This static picture replaces the interactive timeline in print, and in a browser without scripts.
The outcome shows in the form of a bar as well as in its colour: ok is filled, fail is hollow, info is dashed.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

import msgspec
import numpy as np
from markupsafe import Markup, escape

from quorumquake.checkers.run.stats import Outage
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.text import count, instant, period, printable
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.columns import INFO_CODE, INVOKE_CODE, TYPES
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.history import History
from quorumquake.reports.words.operations import OpView

_WIDTH: Final = 1040.0
_LEFT, _RIGHT, _TOP = 92.0, 1028.0, 14.0  # edges of the lanes
_LANE, _LANE_NAMED = 20.0, 38.0  # heights of a lane, without and with names above its bars
_LANES, _BARS = 20, 900  # the most lanes and bars in one picture


class DrawnWindow(msgspec.Struct, frozen=True):
    """The part of a history that is drawn. ``times`` has each entry's time in ns, or its position unless ``timed``.

    ``marked`` has the name, the start and the end of an anomaly without operations, which gets a lane of its own.
    """

    times: Longs
    timed: bool
    begin: int
    end: int
    title: str
    marked: tuple[str, int, int] | None = None


class _Bar(msgspec.Struct, frozen=True):
    """An operation; ``end`` is None while it is pending."""

    position: int
    process: int
    begin: int
    end: int | None
    type: int


def window_around(
    history: History, ops: Sequence[OpView], outage: Outage | None, anomaly: Anomaly | None
) -> DrawnWindow | None:
    """Return the time window around the anomaly's ``ops``, its own times, or else ``outage``; None if there is none."""
    timed = bool(history.n and history.time[-1])
    times = history.time if timed else np.arange(history.n)
    if ops:
        # An operation of unknown outcome may stay open for seconds after all others ended.
        ended = [int(history.pair[op.position]) for op in ops if op.outcome in ("ok", "fail")]
        around = times[[op.position for op in ops] + ended]
        first = int(around.min())
        last = int(around.max())
        title = "Around the anomaly"
    elif timed and anomaly and anomaly.start_ns is not None and anomaly.end_ns is not None:
        first, last = sorted((max(anomaly.start_ns, 0), max(anomaly.end_ns, 0)))
        margin = max((last - first) // 6, SECOND)
        marked = (anomaly.name, first, last)  # probes go on after the last operation, so the history sets no limit
        return DrawnWindow(times, timed, max(first - margin, 0), last + margin, "Around the anomaly", marked)
    elif outage is not None and timed:
        first = outage.begin
        last = outage.end
        title = "Around the longest outage"
    else:
        return None
    margin = max((last - first) // 6, 20 * MILLISECOND if timed else 2)
    return DrawnWindow(times, timed, max(first - margin, 0), min(last + margin, int(times[-1])), title)


def draw_lanes(
    history: History, window: DrawnWindow, involved: Sequence[OpView], faults: Sequence[InjectedFault]
) -> Markup:
    """Draw the ``window`` as an ``svg`` element, with names at the operations in ``involved``."""
    labels = {op.position: op.label for op in involved}
    bars = _bars(history, window)
    lanes, processes_left_out = _lanes(bars, labels)
    bars = [bar for bar in bars if bar.process in lanes]
    drawn = sorted(bars, key=lambda bar: (bar.position not in labels, bar.begin - _end(bar, window)))[:_BARS]
    parts, height = _draw_rows(lanes, drawn, window, labels)
    left_out = [
        count(processes_left_out, "other process", "other processes") if processes_left_out else "",
        count(len(bars) - len(drawn), "short operation") if len(bars) > len(drawn) else "",
    ]
    if note := " and ".join(filter(None, left_out)):
        parts.append(_text(f"not drawn: {note}", _RIGHT, height + 36, "axis", "end"))
    return _tag(
        "svg",
        _tag("title", f"{window.title}: the operations of each process"),
        *_bands(faults, window, height),
        *_axis(window, height),
        *parts,
        viewBox=f"0 0 {_WIDTH:g} {height + (44 if note else 24):g}",
        role="img",
        class_="timeline",
    )


def _bars(history: History, window: DrawnWindow) -> list[_Bar]:
    begin = np.flatnonzero((history.process >= 0) & (history.type == INVOKE_CODE) & (window.times <= window.end))
    pair = history.pair[begin]
    seen = (pair < 0) | (window.times[pair] >= window.begin)
    return [
        _Bar(
            position=int(position),
            process=int(history.process[position]),
            begin=int(window.times[position]),
            end=int(window.times[other]) if other >= 0 else None,
            type=int(history.type[other]) if other >= 0 else INFO_CODE,
        )
        for position, other in zip(begin[seen], pair[seen], strict=True)
    ]


def _lanes(bars: Sequence[_Bar], labels: Mapping[int, str]) -> tuple[list[int], int]:
    """Return the processes to draw, sorted, and the number of those left out.

    A process is always drawn if the position of one of its operations is a key of ``labels``.
    """
    processes = {bar.process for bar in bars}
    involved = {bar.process for bar in bars if bar.position in labels}
    others = sorted(processes - involved)[: max(_LANES - len(involved), 0)]
    return sorted([*involved, *others]), len(processes) - len(involved) - len(others)


def _draw_rows(
    lanes: Sequence[int], bars: Sequence[_Bar], window: DrawnWindow, labels: Mapping[int, str]
) -> tuple[list[Markup], float]:
    """Return the SVG elements of one row of bars per process in ``lanes``, and the y coordinate below the last.

    ``labels`` has the names of the highlighted operations, by position in the history.
    """
    y = _TOP
    parts: list[Markup] = []
    if window.marked:
        y += _LANE_NAMED
        parts += _draw_anomaly(*window.marked, y - _LANE / 2, window)
    for process in lanes:
        own = sorted((bar for bar in bars if bar.process == process), key=lambda bar: bar.begin)
        named = [bar for bar in own if bar.position in labels]
        y += _LANE_NAMED if named else _LANE
        middle = y - _LANE / 2
        parts.append(_text(f"process {process}", _LEFT - 12, middle + 4, "axis", "end"))
        parts.append(_tag("line", x1=_LEFT, y1=middle, x2=_RIGHT, y2=middle, class_="rule"))
        parts += [_draw_bar(bar, middle, window, involved=bar.position in labels) for bar in own]
        free = _LEFT
        for bar in named:  # names that would overlap move to the right
            x = min(max(_x(bar.begin, window), free), _RIGHT - 22)
            parts.append(_text(labels[bar.position], x, middle - 11, "label"))
            free = x + 12 + 8 * len(labels[bar.position])
    return parts, y + 4


def _draw_anomaly(name: str, begin: int, end: int, middle: float, window: DrawnWindow) -> list[Markup]:
    x, width = _x(begin, window), max(_x(end, window) - _x(begin, window), 3.0)
    when = period(begin, end) if end > begin else instant(end)
    return [
        _text("anomaly", _LEFT - 12, middle + 4, "axis", "end"),
        _tag("rect", x=x, y=middle - 6.5, width=width, height=13, rx=2, class_="label"),
        _text(f"{name}, {when}", x, middle - 11, "label"),
    ]


def _draw_bar(bar: _Bar, middle: float, window: DrawnWindow, *, involved: bool) -> Markup:
    x, end = _x(bar.begin, window), _x(_end(bar, window), window)
    half = 6.5 if involved else 4.0
    kind = TYPES[bar.type]
    title = _tag("title", f"operation {bar.position}, process {bar.process}: {kind if bar.end else 'no completion'}")
    classes = f"bar bar-{kind}{' involved' if involved else ''}"
    return _tag("rect", title, x=x, y=middle - half, width=max(end - x, 2.0), height=2 * half, rx=2, class_=classes)


def _bands(faults: Sequence[InjectedFault], window: DrawnWindow, height: float) -> Iterable[Markup]:
    """Shade the time of each fault."""
    for fault in faults:
        if fault.end_ns >= window.begin and fault.start_ns <= window.end:
            x, end = _x(fault.start_ns, window), _x(fault.end_ns, window)
            title = _tag("title", f"{fault.kind} {', '.join(fault.targets)}, {period(fault.start_ns, fault.end_ns)}")
            yield _tag("rect", title, x=x, y=4, width=max(end - x, 1.5), height=height - 4, class_="band")


def _axis(window: DrawnWindow, height: float) -> Iterable[Markup]:
    """Draw a line and its time at each round number."""
    span = max(window.end - window.begin, 1)
    magnitude = 10 ** (len(str(span)) - 1)
    step = next(step for step in (magnitude // 5, magnitude // 2, magnitude, 2 * magnitude) if span <= 9 * step)
    places = max(10 - len(str(step)), 0)  # decimals of a second
    for tick in range(-(-window.begin // step) * step, window.end + 1, step):
        x = _x(tick, window)
        yield _tag("line", x1=x, y1=4, x2=x, y2=height, class_="rule")
        label = f"{tick / SECOND:.{places}f} s" if window.timed else f"entry {tick}"
        yield _text(label, min(x, _RIGHT - 14), height + 16, "axis", "middle")


def _end(bar: _Bar, window: DrawnWindow) -> int:
    return window.end if bar.end is None else min(bar.end, window.end)


def _x(time: int, window: DrawnWindow) -> float:
    share = (time - window.begin) / max(window.end - window.begin, 1)
    return _LEFT + min(max(share, 0.0), 1.0) * (_RIGHT - _LEFT)


def _text(text: str, x: float, y: float, class_: str, anchor: str | None = None) -> Markup:
    return _tag("text", text, x=x, y=y, text_anchor=anchor, class_=class_)


def _tag(name: str, *children: Markup | str, **attributes: str | float | None) -> Markup:
    """Return an element; all text and all attributes are escaped. ``text_anchor`` becomes ``text-anchor``."""
    written = [
        f' {key.rstrip("_").replace("_", "-")}="{escape(value if isinstance(value, str) else f"{round(value, 1):g}")}"'
        for key, value in attributes.items()
        if value is not None
    ]
    inside = "".join(child if isinstance(child, Markup) else escape(printable(child)) for child in children)
    return Markup(f"<{name}{''.join(written)}>{inside}</{name}>")  # noqa: S704 (all parts are escaped)
