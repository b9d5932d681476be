"""The report's section on the change feed: what was judged, the lag beside the faults, and the copy's total."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final

from markupsafe import Markup
lazy import pandas as pd

from quorumquake.checkers.feed.checker import NAME
from quorumquake.harness.core.interfaces import Section
from quorumquake.harness.core.text import count, duration
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.records.results import Results
from quorumquake.reports.figures import plots

_TEMPLATE: Final = """
<p>{{ summary }}</p>
{% if figure %}<div class="scroll">{{ figure(seen.causes) }}</div>
<p class="caption">Lag: how long ago PD gave out the oldest timestamp that some range has not resolved yet. It is
measured about once a second, by the clock of the history.</p>{% endif %}
"""


def feed_sections(results: Results) -> list[Section]:
    """Return the section, if the run followed the change feed."""
    details = results.details_of(NAME)
    if not details:
        return []
    judged, commits = details["judged"], details["commits"]
    gist = f"{judged:,} of {count(commits, 'commit')} judged ({100 * judged // max(commits, 1)} %)."
    if lags := details["lags_ns"]:
        gist += f" The longest lag was {duration(max(lag for _, lag in lags))}."
    figure = partial(lag_figure, "feed", "the change feed", details)
    values = {"summary": _summary(details), "figure": figure if lags else None}
    is_open = any(verdict.checker == NAME and verdict.valid is not True for verdict in results.verdicts)
    return [Section(NAME, "Change feed", gist, _TEMPLATE, values, "before faults", is_open)]


def _summary(details: Mapping[str, Any]) -> str:
    late = details["late_subscriptions"]
    endings = ", ".join(f"{reason} ({times:,})" for reason, times in details["endings"].items())
    return (
        f"The stores sent {count(details['events'], 'event')}. "
        f"{count(details['subscriptions'] + late, 'subscription')} advanced, {late:,} of them after a late start. "
        f"The checker compared the copy with {count(details['snapshots'], 'read')}."
        + (f" Why subscriptions ended: {endings}." if endings else "")
    )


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
