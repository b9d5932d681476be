"""The figure of how far a follower of the commits, such as the change feed, was behind."""

from collections.abc import Mapping, Sequence
from typing import Any

from markupsafe import Markup
lazy import pandas as pd

from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.reports.figures import plots


def lag_figure(name: str, whose: str, details: Mapping[str, Any], faults: Sequence[InjectedFault]) -> Markup:
    """Draw ``lags_ns`` of a checker's details below the faults, and its ``totals`` if it has any."""
    lags = details["lags_ns"]
    totals = dict(details.get("totals", ()))
    end = lags[-1][0]
    kinds = plots.by_kind(faults)

    def draw(*axes: Any) -> None:
        curves = axes[1:] if kinds else axes
        if kinds:
            plots.draw_faults(axes[0], kinds, end)
        curves[0].set_title(f"lag of the {name}, in seconds")
        curves[0].plot([time / SECOND for time, _ in lags], [lag / SECOND for _, lag in lags], color=plots.OKAY)
        curves[0].set_ylim(bottom=0)
        if totals:
            plots.draw_total(curves[1], pd.Series(totals), details["expected_total"])
            curves[1].set_title("total in the copy")
        plots.share_time(axes, faults, end, shade=curves)

    heights = [height for height in (plots.ROW * len(kinds), 1.5, 1.2 if totals else 0) if height]
    return plots.figure_of(name, f"Faults and the lag of {whose} over the time of the run", heights, draw)
