"""The report's section on the change feed: what was judged, the lag beside the faults, and the copy's total."""

from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from quorumquake.checkers.feed.checker import NAME
from quorumquake.harness.core.text import count, duration
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Block, Figure, Paragraph, Section, folded
from quorumquake.reports.figures.lag import lag_figure
from quorumquake.reports.statistics.overview import Overview

_LAG: Final = (
    "Lag: how long ago PD gave out the oldest timestamp that some range has not resolved yet. It is measured about once"
    " a second, by the clock of the history."
)


def feed_sections(results: Results, _folder: RunFolder, seen: Overview) -> list[Section]:
    """Return the section, if the run followed the change feed."""
    details = results.details_of(NAME)
    if not details:
        return []
    judged, commits = details["judged"], details["commits"]
    gist = f"{judged:,} of {count(commits, 'commit')} judged ({100 * judged // max(commits, 1)} %)."
    blocks: list[Block] = [Paragraph(_summary(details))]
    if lags := details["lags_ns"]:
        gist += f" The longest lag was {duration(max(lag for _, lag in lags))}."
        blocks.append(Figure(partial(lag_figure, "feed", "the change feed", details, seen.causes), _LAG))
    is_open = any(verdict.checker == NAME and verdict.valid is not True for verdict in results.verdicts)
    return [folded(NAME, "Change feed", gist, blocks, is_open=is_open)]


def _summary(details: Mapping[str, Any]) -> str:
    late = details["late_subscriptions"]
    endings = ", ".join(f"{reason} ({times:,})" for reason, times in details["endings"].items())
    return (
        f"The stores sent {count(details['events'], 'event')}. "
        f"{count(details['subscriptions'] + late, 'subscription')} advanced, {late:,} of them after a late start. "
        f"The checker compared the copy with {count(details['snapshots'], 'read')}."
        + (f" Why subscriptions ended: {endings}." if endings else "")
    )
