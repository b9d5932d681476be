"""How many new states the rounds of a search have reached, so that a user sees when to stop it."""

from collections.abc import Sequence
from functools import partial
from itertools import accumulate
from typing import Any, Final

from markupsafe import Markup

from quorumquake.harness.core.text import count
from quorumquake.reports.document.model import Figure, Level, Paragraph, Row, Section, Table
from quorumquake.reports.explore.rounds import RoundProgress
from quorumquake.reports.figures.plots import INK, OKAY, figure_of

_FEWEST_ROUNDS: Final = 8  # fewer rounds show no trend
_CAPTION: Final = (
    "A state is something that the stores did, such as a line of their log or a kind of error. When the curve is flat, "
    "the search only repeats them with other timings. That can still find a race, but other options or settings will "
    "reach more."
)


def trend(rounds: Sequence[RoundProgress]) -> str:
    """Say in a sentence what the last quarter of the rounds has added."""
    states = count(sum(round_.new_states for round_ in rounds), "state")
    if len(rounds) < _FEWEST_ROUNDS:
        return f"{count(len(rounds), 'round')} reached {states}; a trend needs {_FEWEST_ROUNDS} rounds."
    last = rounds[-(len(rounds) // 4) :]
    if added := sum(round_.new_states for round_ in last):
        return f"The last {len(last):,} rounds added {added:,} of {states}."
    return f"The last {len(last):,} rounds added nothing to the {states}: stop, or search with other options."


def workload_shares(rounds: Sequence[RoundProgress]) -> str:
    """Return each workload's share of the testing time, the largest first."""
    seconds: dict[str, float] = {}
    for round_ in rounds:
        seconds[round_.workload] = seconds.get(round_.workload, 0) + round_.testing_s
    ranked = sorted(seconds.items(), key=lambda pair: -pair[1])
    return ", ".join(f"{own_s / sum(seconds.values()):.0%} {name}" for name, own_s in ranked if own_s) or "none"


def progress_sections(rounds: Sequence[RoundProgress]) -> list[Section]:
    """Return the plot of the states and the table of the rounds, for the page."""
    if not rounds:
        return []
    rows = [
        Row([str(round_.number), round_.workload, round_.faults or "none", _verdict(round_), f"{round_.new_states:,}"])
        for round_ in rounds
    ]
    table = Table(["round", "workload", "faults", "verdict", "new states"], rows, figures=[4])
    plot = [Paragraph(trend(rounds)), Figure(partial(_figure, rounds), _CAPTION)]
    return [
        Section("New states over time", plot, anchor="progress", level=Level.PAGE),
        Section("The rounds", [table], anchor="rounds", fold="closed", level=Level.PAGE),
    ]


def _verdict(ended: RoundProgress) -> str:
    return f"{ended.verdict}; {ended.permitted_loss}" if ended.permitted_loss else ended.verdict


def _figure(rounds: Sequence[RoundProgress]) -> Markup:
    minutes = list(accumulate((round_.testing_s + round_.overhead_s) / 60 for round_ in rounds))
    added = [round_.new_states for round_ in rounds]

    def draw(total: Any, new: Any) -> None:
        total.set_title("states so far")
        total.plot(minutes, list(accumulate(added)), color=INK, marker="o", markersize=3)
        total.yaxis.get_major_locator().set_params(integer=True, min_n_ticks=1)
        new.set_title("new states of each round")
        new.vlines(minutes, 0, added, color=OKAY, linewidth=min(8, 300 / len(rounds)))
        new.set_yscale("symlog", linthresh=1, linscale=0.3)  # the first round would dwarf all others
        new.set_ylim(0, 2 * max(*added, 1))
        for axes in (total, new):
            axes.set_xlim(0, max(1.02 * minutes[-1], 1))
            axes.xaxis.set_major_formatter("{x:g} min")
            axes.yaxis.set_major_formatter("{x:,.0f}")

    return figure_of("progress", "The states of the search over the time of its rounds", [1.8, 1.3], draw)
