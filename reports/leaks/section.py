"""The report's section on the stores' resources: what they have given back, and what they used over time."""

import contextlib
import itertools
from collections.abc import Sequence
from functools import partial
from typing import Any, Final

from markupsafe import Markup

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import listed, printable, upper_first
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.leaks import HOLDINGS, USAGE
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.usage import IN_BYTES, MEASURES, Usage
from quorumquake.reports.document.model import Block, Fact, Figure, Paragraph, Row, Section, Table, folded
from quorumquake.reports.figures import plots
from quorumquake.reports.statistics.overview import Overview
from quorumquake.reports.words.advisory import finding_sentence

_STYLES: Final = [
    (colour, dashes) for dashes in ("-", "--", ":") for colour in (plots.OKAY, plots.FAILED, plots.UNSURE, plots.INK)
]
_POINTS: Final = 400  # of a curve
_HEADS: Final = ("an idle store must not keep", "stores that gave it back", "stores not judged")
_CURVES: Final = (
    "These curves decide no verdict: caches grow, and a restart resets all but the disk. A store is not measured while"
    " it is down, and no disk while any has a fault."
)


def leak_sections(results: Results, folder: RunFolder, seen: Overview) -> list[Section]:
    """Return the section, if the run has measured its stores."""
    if not (leaks := results.leaks):
        return []
    samples: list[Usage] = []
    with contextlib.suppress(UsageError):  # the check has warned of it
        samples = [entry for entry in USAGE.read(folder) if isinstance(entry, Usage)]
    rows = [
        Row([holding.noun, listed(leaks.released.get(name, ["none"])), leaks.not_judged.get(name, "none")])
        for name, holding in HOLDINGS.items()
    ]
    gist = f"{upper_first(leaks.advisory().totals)}."
    blocks: list[Block] = [Fact("leak", finding_sentence(leak)) for leak in leaks.found]
    blocks.append(Table(_HEADS, rows) if leaks.released or leaks.found else Paragraph(gist))
    if samples:
        blocks.append(Figure(partial(_figure, samples, seen.causes), _CURVES))
    return [folded("leaks", "Leaks and resources", gist, blocks, is_open=bool(leaks.found))]


def _figure(samples: Sequence[Usage], faults: Sequence[InjectedFault]) -> Markup:
    measures = [name for name in MEASURES if any(getattr(sample, name) is not None for sample in samples)]
    nodes = sorted({sample.node for sample in samples})

    def draw(*axes: Any) -> None:
        for measure, curves in zip(measures, axes, strict=True):
            unit = 1e6 if measure in IN_BYTES else 1
            for node, (colour, dashes) in zip(nodes, itertools.cycle(_STYLES)):
                own = [sample for sample in samples if sample.node == node and getattr(sample, measure) is not None]
                own = own[:: 1 + len(own) // _POINTS]
                times, amounts = (
                    [sample.time / SECOND for sample in own],
                    [getattr(sample, measure) / unit for sample in own],
                )
                curves.plot(times, amounts, dashes, color=colour, linewidth=1.2, label=printable(node, 20))
            curves.set_title(f"{MEASURES[measure]}{', in MB' if measure in IN_BYTES else ''}")
            curves.set_ylim(bottom=0)
        plots.add_legend(axes[0])
        plots.share_time(axes, faults, max(sample.time for sample in samples), shade=axes)

    if not measures:
        return Markup()
    return plots.figure_of("usage", "What each store used over the time of the run", [1.1] * len(measures), draw)
