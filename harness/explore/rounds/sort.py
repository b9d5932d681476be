"""The interface of a sort of round: when it can draw, what it draws, how it runs, and how its findings repeat."""

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar, Final, NamedTuple

from quorumquake.harness.config.command_options import OF_RULES
from quorumquake.harness.config.options import ADVISORY, SERVERS, RunSpec
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.explore.rounds.guide import Guide
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.records.shipped import Trials
from quorumquake.harness.run.plan import Plan

_NOT_OF_LOAD: Final = {*SERVERS, *OF_RULES, *ADVISORY, "client-anomalies", "known", "only-new", "no-keep-data"}


def leaves_load_open(given: Mapping[str, Any]) -> bool:
    """Return whether the user's options name no nemesis and no option of the clients."""
    return set(given) <= _NOT_OF_LOAD


@dataclass(frozen=True, kw_only=True)
class Turn:
    """The next round of a search, as the search offers it to one sort.

    Attributes:
        drawn: how many rounds this sort has drawn so far.
        stream: the random numbers for this round.
        tally: the search so far.
        running: the rounds that other machines are carrying out, with their planned lengths.
        given: the options that the user has fixed. ``version`` is the version that TiKV reports, if it is known.
        nemeses: the nemeses from which every sort may draw.
        themes: the themes of this sort that all machines offer.
        guide: estimates which recipes reach new states.
    """

    drawn: int
    stream: Stream
    tally: RoundsTally
    running: Sequence[Round]
    given: Mapping[str, Any]
    nemeses: Sequence[str]
    themes: Sequence[str]
    guide: Guide

    @property
    def may_choose_load(self) -> bool:
        """Whether the user has named no workload, no nemesis and no option of the clients."""
        return not self.tally.workload and leaves_load_open(self.given)


class Offer(NamedTuple):
    """The themes of a sort that work on one machine, and sentences for the user on the other themes."""

    themes: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()


class Repeat(NamedTuple):
    """The file that repeats a finding, and the words of the command that follow ``quorumquake``."""

    file: Path
    words: Sequence[str]


class Sort(ABC):
    """A sort of round. It keeps no state, because a search resumes from its tally and runs rounds on other machines.

    Derive a sort from ``DeepRun`` if its rounds are runs of a workload. Then ``can_draw`` and ``draw`` are enough.

    Attributes:
        name: its name in tallies, which must never change.
        rank: a search first tries each sort once, the lowest first. After the bank, it follows the findings per minute.
        title: its rounds, for the user.
        trials: the trials that its rounds consist of. ``--only-new`` leaves known bugs' triggers out of them.
        own_nemeses: nemeses that no other sort may draw. A search without ``--nemesis`` has them.
        ruled_out_by: if the user gives one of these options, the search draws no such round, and says so.
        theme_phrase: how a search prints the theme of a round; empty if the theme says nothing to the user.
        is_urgent: whether the sort, whenever it can draw, precedes the sorts that share the time.
        weight: multiplies its share of the time.
        shortest_s: the shortest testing time in which a round can reach a verdict.
        wanted_s: if the search has the time, a round tests for at least so long.
        overhead_s: the estimate for the rest of a round's time, until the search has measured it.
    """

    name: ClassVar[str]
    rank: ClassVar[int] = 50
    title: ClassVar[str]
    trials: ClassVar[Trials]
    own_nemeses: ClassVar[tuple[str, ...]] = ()
    ruled_out_by: ClassVar[tuple[str, ...]] = ()
    theme_phrase: ClassVar[str] = "({})"
    is_urgent: ClassVar[bool] = False
    weight: ClassVar[int] = 1
    shortest_s: ClassVar[int] = 45
    wanted_s: ClassVar[int] = 0
    overhead_s: ClassVar[int] = 35

    @abstractmethod
    def can_draw(self, turn: Turn) -> bool:
        """Return whether this sort has a round to offer. ``turns.py`` chooses among the sorts that have one."""

    @abstractmethod
    def draw(self, turn: Turn) -> Recipe:
        """Draw the round. The search then writes the name of this sort into the recipe, unless the recipe has one."""

    @abstractmethod
    def run(self, order: RoundOrder, scratch: str) -> Round:
        """Carry out a round on this machine. An exception becomes a finding of the round.

        Put the evidence into a ``RunFolder`` below ``scratch``. The search keeps that folder if a finding needs it.
        """

    @abstractmethod
    def repeat(self, finding: Finding, folder: Path) -> Repeat | None:
        """Return how to repeat a finding from the kept folder of its round; None if no command repeats the finding."""

    def is_possible_with(self, given: Mapping[str, Any]) -> bool:
        """Return whether the user's options allow this sort."""
        return given.keys().isdisjoint(self.ruled_out_by)

    def nemeses_for_all(self, spec: RunSpec) -> tuple[str, ...]:
        """Return the nemeses that every sort may draw, because the user has given all rounds this sort's option."""
        del spec
        return ()

    def is_only_sort(self, turn: Turn) -> bool:
        """Return whether the user has asked for this sort alone. It then takes every round."""
        del turn
        return False

    def comes_first(self, turn: Turn) -> bool:
        """Return whether the user's options require that the next round is of this sort."""
        del turn
        return False

    def offer(self, sample: RoundOrder, plan: Plan, nemeses: Sequence[str]) -> Offer:
        """Return what this machine offers to the sort. The search asks each machine once, before the first round.

        Args:
            sample: a round without faults, with the user's options and the version that TiKV reports here.
            plan: the plan of that round.
            nemeses: the nemeses of the search that work here.
        """
        del sample, plan, nemeses
        return Offer()

    def length_s(self, order: RoundOrder) -> float:
        """Return how long a round tests; by default as long as the search proposes."""
        return order.length_s

    def phrases(self, recipe: Recipe) -> list[str]:
        """Return the theme and the drawn options of a round as phrases for the user."""
        theme = [self.theme_phrase.format(recipe.theme)] if recipe.theme and self.theme_phrase else []
        return theme + recipe.choices()
