"""Estimates which recipes are likely to reach new states, from the states that earlier rounds have reached.

The states that few rounds have reached estimate how many the next such round will add (Good and Turing; for fuzzing,
see Böhme, "STADS", TOSEM 2018). A guide only chooses among rounds, and has no part in any verdict.

If too many rounds of a workload serve too few operations for a verdict, the search draws lighter ones.
"""

import bisect
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Sequence
from itertools import accumulate
from statistics import fmean
from typing import Final

from msgspec.structs import replace

from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.verdict import Doubt
from quorumquake.harness.explore.rounds.choices import API_VERSION, OF_CLUSTERS, SMALL_LIMITS
from quorumquake.harness.explore.rounds.states import OF_LOG
from quorumquake.harness.explore.rounds.tally import Recipe, Round

_CANDIDATES: Final = 12  # recipes for each round
_WORTH: Final = frozendict({1: 9, 2: 2, 3: 1})  # of a rare state, by the number of rounds that have reached it
_LOG_WEIGHT: Final = 10  # a new place in the log predicts new code best; one event can move dozens of metrics
_STARVED_SHARE: Final = 0.05  # the share of a workload's rounds that may have too few operations
_FRESH_ROUNDS: Final = 4  # at first every state is new, which says nothing about a round


def states_of(ended: Round) -> set[str]:
    """Return what the stores of a round did, its verified faults, and the magnitude of each count of server events."""
    counts = {f"{1 << (times.bit_length() - 1)}+ {row}" for row, times in ended.reached.items() if times > 0}
    return counts.union(ended.faults, ended.states)


def new_states(rounds: Iterable[Round]) -> list[set[str]]:
    """Return for each round the states that no round before it had reached."""
    seen: set[str] = set()
    added = []
    for round_ in rounds:
        added.append(states_of(round_) - seen)
        seen |= added[-1]
    return added


def starvation_of(ended: Round) -> list[Finding]:
    """Return the findings which say that a round had too few operations."""
    return [finding for finding in ended.findings if Doubt.FEW_OPERATIONS in finding.doubts]


class Guide:
    """Rates recipes for the next round by the rare states that ``rounds`` have reached."""

    def __init__(self, rounds: Sequence[Round]) -> None:
        self._rounds = rounds
        self._reached_by = Counter(state for round_ in rounds for state in states_of(round_))
        self._worths: dict[str, list[int]] = defaultdict(list)  # the worth of the rounds with each ingredient
        self._imagined_worth = 1
        for round_ in rounds:
            worth = self.worth(round_)
            self._imagined_worth = max(self._imagined_worth, 2 * worth)
            for ingredient in _ingredients(round_.recipe):
                self._worths[ingredient].append(worth)

    def uncommon(self, states: Iterable[str]) -> list[str]:
        """Return the states that so few rounds have reached that they still have a worth. A tally needs no others."""
        return [state for state in states if self._reached_by[state] <= max(_WORTH)]

    def untried(self, workloads: Sequence[str]) -> list[str]:
        """Return the workloads that no round has had, or else the workloads that have had only one API version."""
        tried = {round_.recipe.workload for round_ in self._rounds}
        new = [name for name in workloads if name not in tried]
        return new or [name for name in workloads if self.missing_version(name)]

    def missing_version(self, workload: str) -> int | None:
        """Return the other API version if all rounds of a workload drew the same. Each has its own code in TiKV."""
        drawn = {
            round_.recipe.options.get(API_VERSION) for round_ in self._rounds if round_.recipe.workload == workload
        }
        if drawn == {1}:
            return 2
        return 1 if drawn == {2} else None

    def starves(self, workload: str) -> bool:
        """Return whether too many rounds of a workload had too few operations for a verdict."""
        rounds = [round_ for round_ in self._rounds if round_.recipe.workload == workload]
        starved = sum(bool(starvation_of(round_)) for round_ in rounds)
        return starved > _STARVED_SHARE * len(rounds)

    def most_promising(self, draw_candidate: Callable[[], Recipe]) -> Recipe:
        """Draw several recipes, and return the one that is most likely to reach new states."""
        return max((draw_candidate() for _ in range(_CANDIDATES)), key=self._expected_worth)

    def _expected_worth(self, recipe: Recipe) -> float:
        """Return the mean worth of the rounds that had a recipe's nemeses and options.

        Each nemesis and option also counts one imagined round that is better than all real rounds. So an untried
        option comes first, and an option that had bad luck gets another chance.
        """
        return fmean(fmean([self._imagined_worth, *self._worths[ingredient]]) for ingredient in _ingredients(recipe))

    def draw_parent(self, stream: Stream, workloads: Sequence[str]) -> Recipe | None:
        """Draw a recipe to vary, by the worth of its round; None if no round of these workloads has a rare state."""
        # A variant would lose the theme of a round, and the sort of that round draws the theme again anyway.
        judged = [round_ for round_ in self._rounds if round_.has_verdict and not round_.recipe.theme]
        bounds = list(accumulate(self.worth(round_) if round_.recipe.workload in workloads else 0 for round_ in judged))
        if len(judged) < _FRESH_ROUNDS or not bounds[-1]:
            return None
        return judged[bisect.bisect_right(bounds, stream.below(bounds[-1]))].recipe

    def worth(self, ended: Round) -> int:
        """Return how many rare states a round has reached, weighted by their rarity."""
        if not ended.has_verdict:  # rounds like it would often prove nothing
            return 0
        return sum(
            _WORTH.get(self._reached_by[state], 0) * (_LOG_WEIGHT if state.startswith(OF_LOG) else 1)
            for state in states_of(ended)
        )


def _ingredients(recipe: Recipe) -> list[str]:
    """Return the parts of a recipe that the guide rates.

    The options of the cluster are not among them: large or slow clusters serve few operations, and must stay rare.
    """
    options = {name: value for name, value in recipe.options.items() if name not in OF_CLUSTERS}
    limits = [f"small {name}" for name in options.pop(SMALL_LIMITS, "").split(",")]
    theme = [f"({recipe.theme})"] if recipe.theme else []
    return [recipe.workload, *recipe.nemeses, *limits, *theme, *replace(recipe, options=options).choices()]
