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

    def draw(curve: Any, total: Any = None) -> None:
        curve.set_title(f"lag of the {name}, in seconds")
        curve.plot([time / SECOND for time, _ in lags], [lag / SECOND for _, lag in lags], color=plots.OKAY)
        curve.set_ylim(bottom=0)
        if totals:
            plots.draw_total(total, pd.Series(totals), details["expected_total"])
            total.set_title("total in the copy")

    title = f"Faults and the lag of {whose} over the time of the run"
    return plots.figure_below_faults(name, title, [1.5, 1.2] if totals else [1.5], draw, faults, span=(0, lags[-1][0]))
