"""Translates between tallies that name the sorts of their rounds, and those up to fb8234cf, which do not.

A new sort needs nothing here.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from quorumquake.harness.campaigns.tally import Count, Tally
from quorumquake.harness.core.finding import UNKNOWN, Finding

# How the signatures of 0.6.0 and older releases begin if a round had too few operations or faults, or a known crash.
_SHORTFALLS: Final = (
    "coverage coverage:",
    "no fault",
    "Unknown: too few programs",
    "Unknown: no step succeeded",
    "Unknown: no fault was verified",
    "Unknown: a known crash ended",
)


def older_round_fell_short(findings: Sequence[Finding]) -> bool:
    """Return ``Round.only_fell_short`` for a tally that lacks it, and has only the signatures of its findings."""
    reasons = (each for each in findings if not each.only_reported)
    return all(each.name == UNKNOWN and each.signature.startswith(_SHORTFALLS) for each in reasons)


def sort_of_older_round(workload: str, nemeses: Sequence[str], theme: str) -> str:
    """Return the name of the sort that carries out a recipe which names none."""
    if workload == "fuzz":
        return "programs"
    if theme:
        return "outage" if "outage" in nemeses else "focused"
    return "guided"


class TallyBySort(Tally, kw_only=True):
    """What a tally keeps for each sort, beside the released fields that say the same for single sorts.

    Attributes:
        sorts_drawn: how many rounds each sort has drawn. Change it through ``count_round``.
        themes: the themes of each sort that the machines offer. Change them through ``set_themes``.
        follow_ups: for the label of a broken rule, the numbers of the rounds that were drawn to show its harm.
    """

    sorts_drawn: dict[str, Count] = msgspec.field(default_factory=dict)
    themes: dict[str, tuple[str, ...]] = msgspec.field(default_factory=dict)
    follow_ups: dict[str, list[int]] = msgspec.field(default_factory=dict)
    outages: tuple[str, ...] = ()
    outages_drawn: Count = 0
    banks_added: Count = 0

    def __post_init__(self) -> None:
        """Derive from the released fields what an older tally lacks."""
        if self.outages and not self.themes:
            self.themes = {"outage": self.outages}
        if self.drawn and not self.sorts_drawn:
            follow_ups = sum(map(len, self.follow_ups.values()))
            counts = {"bank": self.banks_added, "follow-up": follow_ups, "outage": self.outages_drawn}
            # The other rounds count as guided, so each of the remaining sorts gets a round soon.
            self.sorts_drawn = counts | {"guided": max(0, self.drawn - sum(counts.values()))}

    def count_round(self, sort: str) -> None:
        """Count a round that this sort has drawn."""
        self.drawn += 1
        self.sorts_drawn[sort] = self.sorts_drawn.get(sort, 0) + 1
        self.outages_drawn = self.sorts_drawn.get("outage", 0)
        self.banks_added = self.sorts_drawn.get("bank", 0)

    def set_themes(self, themes: Mapping[str, tuple[str, ...]]) -> None:
        """Replace the themes of all sorts."""
        self.themes = dict(themes)
        self.outages = self.themes.get("outage", ())
