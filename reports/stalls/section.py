"""The report's section on the probes: when each region served, beside the faults."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final

from markupsafe import Markup

from quorumquake.checkers.stalls.checker import NAME
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Figure, Level, Paragraph, Section, folded
from quorumquake.reports.figures import plots
from quorumquake.reports.stalls.words import probe_gist
from quorumquake.reports.statistics.overview import Overview

_BARS: Final = (
    "A thin bar: the probes were served. A thick bar: they failed. No bar: there was no probe, as in an idle region or"
    " while PD gave no timestamp. Without --probes or the nemesis outage, the probes begin after the final reads."
)


def availability_sections(results: Results, _folder: RunFolder, seen: Overview) -> list[Section]:
    """Return the section, if the run had probes."""
    details = results.details_of(NAME)
    if not (rows := details.get("availability")):
        return []
    hidden = details["regions"] - sum(bool(row["region"]) for row in rows)
    promise = f"A healthy majority must serve within {details['bound']}."
    promise += " A longer outage is no stall while a fault excuses it."
    caption = _BARS + (f" {hidden} more with shorter outages are left out." if hidden else "")
    blocks = [Paragraph(promise, level=Level.PAGE), Figure(partial(_figure, rows, seen.causes), caption)]
    is_open = any(verdict.checker == NAME and verdict.valid is not True for verdict in results.verdicts)
    return [folded("regions", "Availability by region", probe_gist(results), blocks, is_open=is_open)]


def _figure(rows: Sequence[Mapping[str, Any]], faults: Sequence[InjectedFault]) -> Markup:
    end = max(span[1] for row in rows for span in (*row["served"], *row["failed"]))

    def draw(axes: Any) -> None:
        axes.set_title("probes")
        plots.name_rows(axes, [f"region {row['region']}" if row["region"] else "PD" for row in rows])
        for place, row in enumerate(rows):
            for spans, height, colour in ((row["served"], 0.25, plots.OKAY), (row["failed"], 0.7, plots.WRONG)):
                bars = [(start / SECOND, (stop - start) / SECOND) for start, stop in spans]
                axes.broken_barh(bars, (place - height / 2, height), facecolor=colour, linewidth=0)

    title = "Faults, and when each region served, over the time of the run"
    return plots.figure_below_faults("probes", title, [plots.ROW * len(rows)], draw, faults, span=(0, end))
