"""Figures over the time of a run, drawn by matplotlib as SVG elements of the report.

matplotlib draws with placeholder colours, which become CSS variables, so that one figure is right in light and in dark.
Its text stays text. Quantiles and samples bound what is drawn, whatever the length of the history.
"""

import io
import os
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import pairwise
from typing import Any, Final

import numpy as np
import numpy.typing as npt
from markupsafe import Markup
lazy import matplotlib as mpl
lazy import pandas as pd
lazy from matplotlib.figure import Figure
lazy from matplotlib.patches import PathPatch
lazy from matplotlib.path import Path

from quorumquake.checkers.run.upgrade import UPGRADE
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.figure import percentile
from quorumquake.harness.core.grouping import group_by
from quorumquake.harness.core.text import duration
from quorumquake.harness.core.time import MILLISECOND, SECOND, merge_spans
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.reports.servers.leaders import Term
from quorumquake.reports.statistics.overview import Balances, Frame, Series

NO_FIGURES: Final = "QUORUMQUAKE_NO_FIGURES"  # for reports that are rarely read; `quorumquake report` can add them

INK, MUTED, GRID, OKAY, FAILED, UNSURE, BAND, WRONG = (f"#0f1e0{digit}" for digit in range(8))
_VARIABLES: Final = frozendict({
    INK: "--ink",
    MUTED: "--muted",
    GRID: "--line",
    OKAY: "--ok",
    FAILED: "--fail",
    UNSURE: "--info",
    BAND: "--fault",
    WRONG: "--bad",
})
_STYLE: Final[frozendict[str, Any]] = frozendict({
    "svg.fonttype": "none",
    "svg.hashsalt": "quorumquake",  # the same figure gives the same bytes
    "text.parse_math": False,  # names of nodes may contain "$"
    "path.simplify": False,
    "font.size": 10,
    "axes.edgecolor": GRID,
    "axes.labelcolor": MUTED,
    "axes.spines.top": False,
    "axes.spines.right": False,
    "axes.spines.left": False,
    "axes.grid": True,
    "axes.grid.axis": "y",
    "axes.axisbelow": True,
    "axes.titlesize": 10,
    "axes.titlelocation": "left",
    "axes.titlecolor": INK,
    "axes.titley": 1.0,  # the search for a free place would measure every label
    "grid.color": GRID,
    "grid.linewidth": 0.7,
    "xtick.color": MUTED,
    "ytick.color": MUTED,
    "ytick.left": False,
    "ytick.minor.left": False,
    "legend.frameon": False,
    "legend.labelcolor": MUTED,
    "legend.fontsize": 9.5,
    "text.color": INK,
})
_WIDTH: Final = 10.4  # inches
_LEFT, _RIGHT = 0.118, 0.985  # edges of the axes, as shares of the width
_TOP, _BOTTOM = 0.3, 0.42  # room above and below the axes, in inches
ROW: Final = 0.26  # height of a fault, an account or a leader, in inches

_BUCKETS: Final = 160  # of a curve
_SAMPLE: Final = 1_500  # points for ok operations
_MARKS: Final = 250  # points for failed ones, and for indeterminate ones
_TOTALS: Final = 400  # points for right totals, and for wrong ones
_GROUPS: Final = 12  # the most Raft groups whose leaders are drawn
_TERMS: Final = 400  # of one group
_CHARACTER, _PADDING = 0.0085, 0.012  # widths of a name in a bar, as shares of the axes

# The parts of matplotlib's SVG that are no part of the picture, or that would clash with the page or another figure.
_PROLOGUE: Final = re.compile(r"\A.*?(?=<svg)", re.DOTALL)
_LEFTOVERS: Final = re.compile(r"<metadata>.*?</metadata>|<style [^>]*>.*?</style>|<!--.*?-->", re.DOTALL)
_SIZE: Final = re.compile(r'<svg [^>]*?viewBox="([^"]*)"[^>]*>', re.DOTALL)
_TAG: Final = re.compile(r"<[^>]*>")
_GROUP_ID: Final = re.compile(r'<g id="[^"]*"')
_FONT: Final = re.compile(r"font: ([0-9.]+)px [^;\"]*")
_COLOUR: Final = re.compile("#0f1e0[0-7]")
_REFERENCE: Final = re.compile(r'(\sid="|href="#|url\(#)')
_UNPRINTABLE: Final = re.compile(r"[^\x20-\x7e]")


def figure_of(
    name: str, title: str, heights: Sequence[float], draw: Callable[..., None], width: float = _WIDTH
) -> Markup:
    """Return a figure as an ``svg`` element that scales with its place. ``name`` must be unique on the page.

    ``title`` is for screen readers. ``draw`` gets the axes from top to bottom; ``heights`` are their heights in inches.
    """
    if os.environ.get(NO_FIGURES):
        return Markup("<p>This figure is left out, because {} was set.</p>").format(NO_FIGURES)
    gap = 0.45  # inches between two axes
    total = sum(heights) + gap * (len(heights) - 1) + _TOP + _BOTTOM
    # Ignores the user's matplotlibrc. The backend is global and stays as it is.
    style: Any = {key: value for key, value in mpl.rcParamsDefault.items() if key != "backend"} | _STYLE
    with mpl.rc_context(style):
        figure = Figure(figsize=(width, total), dpi=100)
        top = total - _TOP
        axes = []
        for height in heights:
            axes.append(figure.add_axes((_LEFT, (top - height) / total, _RIGHT - _LEFT, height / total)))
            top -= height + gap
        draw(*axes)
        sink = io.StringIO()
        nothing = dict.fromkeys(("Date", "Creator", "Format", "Type"))
        figure.savefig(sink, format="svg", metadata=nothing, transparent=True)
    text = _LEFTOVERS.sub("", _PROLOGUE.sub("", sink.getvalue()))
    text = _SIZE.sub(rf'<svg class="figure" role="img" viewBox="\1"><title>{title}</title>', text, count=1)
    text = _TAG.sub(lambda tag: _fit_into_page(tag[0], name), text)  # the text between tags may be user input
    return Markup(re.sub(r"\s*\n\s*", " ", text).strip())  # noqa: S704 (matplotlib escapes its texts)


def _fit_into_page(tag: str, name: str) -> str:
    """Return a tag with the fonts and colours of the page, and with identifiers that no other figure has."""
    tag = _FONT.sub(r"font-size:\1px", _GROUP_ID.sub("<g", tag))
    tag = _COLOUR.sub(lambda match: f"var({_VARIABLES[match[0]]})", tag)
    return _REFERENCE.sub(rf"\1{name}-", tag.replace("xlink:href", "href"))


def figure_below_faults(
    name: str,
    title: str,
    heights: Sequence[float],
    draw: Callable[..., None],
    faults: Sequence[InjectedFault],
    *,
    span: tuple[int, int],
) -> Markup:
    """Return ``figure_of`` below a row for each kind of fault. All axes show the ``span``, a begin and an end in ns."""
    begin, end = span
    kinds = group_by(faults, lambda fault: fault.kind)

    def draw_all(*axes: Any) -> None:
        if kinds:
            _draw_faults(axes[0], kinds, end)
        draw(*axes[-len(heights) :])
        share_time(axes, faults, end, begin, shade=axes[-len(heights) :])

    return figure_of(name, title, [ROW * len(kinds), *heights] if kinds else heights, draw_all)


def performance_figure(done: Frame, faults: Sequence[InjectedFault], end: int, begin: int = 0) -> Markup:
    """Return an SVG figure of the faults, and of the latency and throughput of the operations in ``done``.

    ``done`` comes from ``statistics.overview.completed``. The time axis runs from ``begin`` to ``end``, in ns.
    """

    def draw(latency: Any, throughput: Any) -> None:
        _draw_latency(latency, done)
        _draw_throughput(throughput, done, end, begin)

    title = "Faults, latency and throughput over the time of the run"
    return figure_below_faults("performance", title, [2.3, 1.5], draw, faults, span=(begin, end))


def _draw_faults(axes: Any, kinds: Mapping[str, Sequence[InjectedFault]], length: int) -> None:
    """Draw a row for each kind of fault, on a time axis of ``length`` ns."""
    axes.set_title("upgrade" if set(kinds) == {UPGRADE} else "faults and upgrade" if UPGRADE in kinds else "faults")
    name_rows(axes, [_label(kind) for kind in kinds])
    for row, faults in enumerate(kinds.values()):
        colour = WRONG if faults[0].exceeds_assumptions else BAND
        axes.axhline(row, color=GRID, linewidth=0.7, zorder=0)
        if faults[0].kind == UPGRADE:
            for step in faults:
                _draw_named(axes, row, (step.start_ns, step.end_ns), ", ".join(step.targets), length)
            continue
        for fault in faults:
            begin, end = fault.start_ns / SECOND, fault.end_ns / SECOND
            face = colour if fault.verified else "none"
            if fault.has_duration:
                axes.barh(row, end - begin, left=begin, height=0.62, linewidth=1, facecolor=face, edgecolor=colour)
            else:
                axes.plot([begin], [row], marker="d", color=colour, markerfacecolor=face, markersize=6, linewidth=0)


def _draw_latency(axes: Any, done: Frame) -> None:
    axes.set_title("latency")
    axes.set_yscale("log")
    good = done[done["outcome"] == "ok"]
    at = (good["end"] / SECOND).to_numpy()
    latency = np.maximum(good["latency"].to_numpy(), 1)
    _draw_quantiles(axes, at, latency)
    _draw_points(axes, at, latency)
    for outcome, colour, marker in (("fail", FAILED, "x"), ("info", UNSURE, "^")):
        bad = done[done["outcome"] == outcome]
        chosen = _sample(np.arange(len(bad)), bad["latency"].to_numpy(), _MARKS)
        bad = bad.iloc[chosen]
        face = "none" if marker == "^" else colour
        axes.plot(
            bad["end"] / SECOND, bad["latency"].clip(1), marker,
            color=colour, markerfacecolor=face, markersize=4.5, label=outcome,
        )  # fmt: skip
    if len(done):
        axes.set_ylim(max(done["latency"].min(), 1) / 1.6, done["latency"].max() * 1.8 + 1)
    axes.yaxis.set_major_formatter(lambda value, _: duration(round(value)))
    axes.yaxis.set_minor_formatter(lambda _value, _: "")
    add_legend(axes)


def _draw_quantiles(axes: Any, at: npt.NDArray[np.float64], latency: Longs) -> None:
    """Draw the median and the range from the 5th to the 95th percentile, where there are enough operations."""
    if len(at) < 40:
        return
    edges = np.linspace(at.min(), at.max() + 1e-9, min(_BUCKETS, len(at) // 10) + 1)
    buckets: Series = pd.Series(latency).groupby(np.searchsorted(edges, at, side="right") - 1)
    low, median, high = (
        buckets.agg(percentile, share).where(buckets.size() >= 5).reindex(range(len(edges) - 1))
        for share in (0.05, 0.5, 0.95)
    )
    middle = (edges[:-1] + edges[1:]) / 2
    axes.fill_between(middle, low, high, color=OKAY, alpha=0.22, linewidth=0, label="5 % to 95 %")
    axes.plot(middle, median, color=OKAY, linewidth=1.4, label="median")


def _draw_points(axes: Any, at: npt.NDArray[np.float64], latency: Longs) -> None:
    """Draw a sample of the ok operations as one path of dots, which takes a tenth of the bytes of markers."""
    chosen = _sample(np.arange(len(at)), latency, _SAMPLE)
    if not len(chosen):
        return
    spots = np.repeat(np.column_stack((at[chosen], latency[chosen])), 2, axis=0)
    path = Path(spots, np.tile([Path.MOVETO, Path.LINETO], len(chosen)))
    # add_patch would take 0.2 s to compute limits for the axes, which the callers set anyway.
    axes.add_artist(PathPatch(path, edgecolor=OKAY, alpha=0.55, linewidth=2.2, capstyle="round", snap=False))
    axes.plot([], [], "o", color=OKAY, alpha=0.55, markersize=3, label="ok")


def _sample(candidates: Longs, weight: Longs, limit: int) -> Longs:
    """Return at most ``limit`` of the candidates: half of them the heaviest, the others evenly spaced."""
    if len(candidates) <= limit:
        return candidates
    heaviest = candidates[np.argsort(-weight[candidates], kind="stable")[: limit // 2]]
    spaced = candidates[np.linspace(0, len(candidates) - 1, limit - limit // 2).astype(np.int64)]
    return np.unique(np.concatenate((heaviest, spaced)))


def _draw_throughput(axes: Any, done: Frame, end: int, begin: int) -> None:
    axes.set_title("operations completed per second")
    seconds = max(end - begin, MILLISECOND) / SECOND
    buckets = int(np.clip(len(done) // 20, 10, _BUCKETS))
    edges = np.linspace(0, seconds, buckets + 1) + begin / SECOND
    middle = (edges[:-1] + edges[1:]) / 2
    styles = {"ok": (OKAY, "-"), "fail": (FAILED, (0, (5, 2))), "info": (UNSURE, (0, (1.5, 1.5)))}
    for outcome, (colour, dashes) in styles.items():
        amount, _ = np.histogram(done["end"][done["outcome"] == outcome] / SECOND, edges)
        axes.plot(middle, amount * buckets / seconds, color=colour, linestyle=dashes, linewidth=1.5, label=outcome)
    axes.set_ylim(bottom=0)
    add_legend(axes)


def balance_figure(
    balances: Balances, expected: int | None, faults: Sequence[InjectedFault], end: int, begin: int = 0
) -> Markup:
    """Return an SVG figure of the total that each read saw, and of the balance of each account.

    ``expected`` is the correct total, if known. The time axis runs from ``begin`` to ``end``, in ns.
    """

    def draw(total: Any, accounts: Any) -> None:
        draw_total(total, balances.totals, expected)
        _draw_accounts(accounts, balances.accounts)
        share_time((total, accounts), faults, end, begin, shade=(total, accounts))

    heights = [1.2, ROW * max(balances.accounts.shape[1], 1)]
    title = "The total in each read, and the balance of each account, over the time of the run"
    return figure_of("balance", title, heights, draw)


def draw_total(axes: Any, totals: Series, expected: int | None) -> None:
    """Draw totals of money by their time in ns, and mark those that differ from the expected one."""
    axes.set_title("total in each read")
    at = totals.index.to_numpy()
    total = totals.to_numpy()
    wrong = np.zeros(len(total), dtype=bool) if expected is None else total != expected
    if expected is not None:
        axes.axhline(expected, color=MUTED, linewidth=1, linestyle=(0, (4, 3)), label=f"expected {expected:,}")
    right = _sample(np.flatnonzero(~wrong), at, _TOTALS)
    axes.plot(at[right] / SECOND, total[right], ".", color=OKAY, markersize=3.5, label="as expected")
    bad = _sample(np.flatnonzero(wrong), np.abs(total - (expected or 0)), _TOTALS)
    if len(bad):
        axes.plot(at[bad] / SECOND, total[bad], "x", color=WRONG, markersize=6, label="wrong")
    seen = [*total.tolist(), *([] if expected is None else [expected])]
    margin = max((max(seen) - min(seen)) * 0.25, abs(max(seen)) * 0.02, 1)
    axes.set_ylim(min(seen) - margin, max(seen) + margin)
    axes.yaxis.set_major_formatter(lambda value, _: f"{value:,.0f}")
    axes.locator_params(axis="y", nbins=4, integer=True)
    add_legend(axes)


def _draw_accounts(axes: Any, accounts: Frame) -> None:
    highest = max(int(accounts.max(axis=None)) if accounts.size else 1, 1)
    axes.set_title(f"balance of each account (each row is {highest:,} high)")
    axes.grid(visible=False)
    names = [f"account {account}" for account in reversed(accounts.columns)]
    for row, (_, balance) in enumerate(reversed(list(accounts.items()))):
        axes.axhline(row, color=GRID, linewidth=0.7, zorder=0)
        level = balance / highest * 0.82 + row
        axes.plot(accounts.index / SECOND, level, color=OKAY, linewidth=1.1, drawstyle="steps-post")
    axes.set_yticks(range(len(names)), names)
    axes.set_ylim(-0.15, max(len(names), 1))


def leader_figure(terms: Mapping[str, Sequence[Term]], faults: Sequence[InjectedFault], end: int) -> tuple[Markup, int]:
    """Return an SVG figure of the leaders up to the time ``end`` (ns), and the number of regions left out.

    It shows PD and the regions whose leader changed most often.
    """
    names = sorted(terms, key=lambda group: (group != "pd", -len(terms[group]), _region(group), group))[:_GROUPS]
    names.sort(key=lambda group: (group != "pd", _region(group), group))

    def draw(axes: Any) -> None:
        axes.set_title("leaders")
        name_rows(axes, ["PD" if group == "pd" else _label(group) for group in names])
        for row, group in enumerate(names):
            _draw_terms(axes, row, terms[group][:_TERMS], end)
        share_time((axes,), faults, end, shade=(axes,))

    figure = figure_of(
        "leaders", "The leaders of PD and the regions over the time of the run", [ROW * len(names)], draw
    )
    return figure, len(terms) - len(names)


def _region(group: str) -> int:
    digits = group.rpartition(" ")[2]
    return int(digits) if digits.isdecimal() and digits.isascii() and len(digits) < 19 else 0


def _draw_terms(axes: Any, row: int, terms: Sequence[Term], end: int) -> None:
    """Draw a named bar for each leader's term at the height ``row``, and a line where there was no leader.

    ``end`` is the end of the time axis in ns.
    """
    for number, term in enumerate(terms):
        times = term.begin, min(end if term.end is None else term.end, end)
        _draw_named(axes, row, times, term.node, end, dark=bool(number % 2))
    for before, after in pairwise(terms):
        if before.end is not None and after.begin > before.end:
            axes.plot([before.end / SECOND, after.begin / SECOND], [row, row], color=WRONG, linewidth=1.6)


def _draw_named(axes: Any, row: int, times: tuple[int, int], node: str, end: int, *, dark: bool = False) -> None:
    """Draw a bar over ``times`` (begin and end in ns) at the height ``row``, labelled ``node`` if there is room.

    ``end`` is the end of the time axis. ``dark`` selects the darker shade.
    """
    span = max(end, MILLISECOND) / SECOND
    begin, finish = times[0] / SECOND, times[1] / SECOND
    width = max(finish - begin, 0.0)
    axes.barh(row, width, left=begin, height=0.62, color=OKAY, alpha=0.5 if dark else 0.26, linewidth=0)
    name = _label(node)
    if width / span > len(name) * _CHARACTER + _PADDING:
        axes.text(begin + 0.004 * span, row, name, va="center", ha="left", fontsize=9, color=INK)


def name_rows(axes: Any, names: Sequence[str]) -> None:
    """Label the y axis with one row for each name, from the top."""
    axes.grid(visible=False)
    axes.set_yticks(range(len(names)), names)
    axes.set_ylim(len(names) - 0.4, -0.6)


def add_legend(axes: Any) -> None:
    """Put a legend above the axes, if they have labelled lines."""
    handles, labels = axes.get_legend_handles_labels()
    if handles:
        place: dict[str, Any] = {"loc": "lower right", "bbox_to_anchor": (1.0, 1.01), "borderaxespad": 0}
        axes.legend(handles, labels, ncols=len(handles), handlelength=1.6, columnspacing=1.4, **place)


def share_time(
    axes: Sequence[Any], faults: Sequence[InjectedFault], end: int, first: int = 0, *, shade: Iterable[Any]
) -> None:
    """Give all axes the time range ``first`` to ``end`` (ns), label the last, and shade the faults in ``shade``."""
    for plot in axes:
        plot.set_xlim(first / SECOND, max(end, first + MILLISECOND) / SECOND)
        plot.tick_params(axis="x", bottom=plot is axes[-1], labelbottom=plot is axes[-1], length=3)
    for plot in shade:
        for begin, finish in merge_spans((fault.start_ns, fault.end_ns) for fault in faults if fault.lasting):
            plot.axvspan(begin / SECOND, finish / SECOND, color=BAND, alpha=0.14, linewidth=0, zorder=0)
    axes[-1].set_xlabel("seconds since the start of the run", fontsize=9.5)


def _label(text: str) -> str:
    """Return text in ASCII: matplotlib knows the widths of few other characters."""
    return _UNPRINTABLE.sub("?", text)[:18]
