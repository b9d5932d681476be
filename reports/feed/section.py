"""The report's section on the change feed: what was judged, the lag beside the faults, and the copy's total."""

from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from quorumquake.checkers.feed.checker import NAME
from quorumquake.harness.core.interfaces import Section
from quorumquake.harness.core.text import count, duration
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.figures.lag import lag_figure

_TEMPLATE: Final = """
<p>{{ summary }}</p>
{% if figure %}<div class="scroll">{{ figure(seen.causes) }}</div>
<p class="caption">Lag: how long ago PD gave out the oldest timestamp that some range has not resolved yet. It is
measured about once a second, by the clock of the history.</p>{% endif %}
"""


def feed_sections(results: Results, _folder: RunFolder | None = None) -> list[Section]:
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
