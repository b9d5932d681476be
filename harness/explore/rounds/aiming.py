"""Aims three quarters of a search at the components that ``--diff`` changes. It has no part in any verdict.

The components share that time equally. The first deep run shows whether the build has failpoints.
"""

import dataclasses
from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from functools import partial
from typing import Final

from msgspec.structs import replace

from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.explore.rounds.choices import SMALL_LIMITS, beyond_driver, possible_workloads
from quorumquake.harness.explore.rounds.components import Aim, Component, component_of, components_of
from quorumquake.harness.explore.rounds.guide import Guide
from quorumquake.harness.explore.rounds.length import SHORTEST_S
from quorumquake.harness.explore.rounds.sort import Sort, Turn
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.records.diffs import Diff
from quorumquake.nemesis.failpoint_faults import FailpointDelay
from quorumquake.nemesis.registry import FAILPOINTS

_GENERAL_SHARE: Final = 0.25  # of the time, because a change can do harm far from its component
_CANDIDATES: Final = 40  # recipes for each round
_ANY_THEME: Final = 1000  # more themes than any sort has


def describe_aims(diff: Diff) -> str:
    """Return a sentence that names the components at which the search aims."""
    names = [component.name for component in components_of(diff.paths)]
    if not names:
        return f"no sort of round aims at the files of {diff.name}, so the search stays general"
    others = [path for path in diff.paths if not component_of(path)]
    return f"aiming at {listed(names)}" + (f", and not at {count(len(others), 'other file')}" if others else "")


def draw_aimed(turns: Mapping[Sort, Turn], tally: RoundsTally, running: Sequence[Round]) -> Recipe | None:
    """Draw a round of these sorts for the component that has had least time; None if a general round is due."""
    rounds = [*tally.rounds, *running]
    if not tally.diff or _is_general_due(rounds):
        return None
    by_name = {sort.name: sort for sort in turns}
    for component in sorted(components_of(tally.diff.paths), key=lambda component: _time_s(rounds, component.name)):
        if aims := [aim for aim in component.aims if aim.sort in by_name]:
            aim = _least_tried(aims, component, rounds)
            sort = by_name[aim.sort]
            recipe = _best_recipe(sort, _narrowed(turns[sort], aim, component), aim)
            points = _failpoints_of(component) if FAILPOINTS in recipe.nemeses else ()
            return replace(recipe, sort=sort.name, component=component.name, failpoints=points)
    return None


def _time_s(rounds: Sequence[Round], component: str | None = None) -> float:
    """Return the time of all rounds, or of the rounds for a component.

    A round without a verdict counts as at least ``SHORTEST_S``, so that a quick failure does not look cheap.
    """
    chosen = [round_ for round_ in rounds if component in (None, round_.recipe.component)]
    return sum(max(round_.testing_s + round_.overhead_s, 0 if round_.has_verdict else SHORTEST_S) for round_ in chosen)


def _is_general_due(rounds: Sequence[Round]) -> bool:
    """Return whether the general rounds come nearer to their share if the next round is one of them."""
    usual_s = _time_s(rounds) / max(1, len(rounds))
    return _time_s(rounds, "") + usual_s / 2 < _GENERAL_SHARE * (_time_s(rounds) + usual_s)


def _least_tried(aims: Sequence[Aim], component: Component, rounds: Sequence[Round]) -> Aim:
    """Return the aim with the fewest rounds. In a tie, a bare sort that other rounds have already had comes last."""
    own = [round_.recipe.sort for round_ in rounds if round_.recipe.component == component.name]
    others = {round_.recipe.sort for round_ in rounds if round_.recipe.component != component.name}

    def tried(place: int) -> tuple[int, bool]:
        sort = aims[place].sort
        alike = [at for at, aim in enumerate(aims) if aim.sort == sort]
        turns = len(range(alike.index(place), own.count(sort), len(alike)))
        return turns, sort in others and aims[place] == Aim(sort)

    return aims[min(range(len(aims)), key=tried)]


def _narrowed(turn: Turn, aim: Aim, component: Component) -> Turn:
    """Restrict a turn to the nemeses and the workloads of an aim, as far as the user's options allow."""
    nemeses = [name for name in turn.nemeses if name in aim.nemeses]
    if nemeses and component.failpoints and FAILPOINTS in turn.nemeses:
        nemeses.append(FAILPOINTS)
    nemeses = nemeses or turn.nemeses
    possible = possible_workloads(turn.given, beyond_driver(turn.given), nemeses)
    workloads = [name for name in aim.workloads if name in possible]
    workload = turn.tally.workload or (turn.stream.choice(workloads) if workloads else None)
    return dataclasses.replace(turn, nemeses=nemeses, tally=replace(turn.tally, workload=workload))


def _best_recipe(sort: Sort, turn: Turn, aim: Aim) -> Recipe:
    """Draw several recipes, and return the best fit for the aim. The sort draws them, so their options go together."""
    streams = Streams(turn.tally.seed).below("aimed")

    def candidate(number: int) -> Recipe:
        stream = streams(sort.name, turn.drawn, number)
        drawn = stream.below(_ANY_THEME) if aim.themes else turn.drawn
        # The guide avoids what earlier rounds had. So the second half of the candidates, which loses a tie, has none.
        guide = turn.guide if number < _CANDIDATES // 2 else Guide(())
        return sort.draw(dataclasses.replace(turn, stream=stream, drawn=drawn, guide=guide))

    fit = partial(_fit, aim=aim, wants_failpoints=turn.stream.chance(1, 2))
    return max(map(candidate, range(_CANDIDATES)), key=fit)


def _fit(recipe: Recipe, aim: Aim, *, wants_failpoints: bool) -> tuple[int, ...]:
    drawn = recipe.options | recipe.workload_options
    return (
        any(fnmatchcase(recipe.theme, pattern) for pattern in aim.themes),
        sum(drawn.get(name) in values for name, values in aim.options.items()),
        wants_failpoints and FAILPOINTS in recipe.nemeses,
        not set(aim.limits).isdisjoint(drawn.get(SMALL_LIMITS, "").split(",")),
    )


def _failpoints_of(component: Component) -> tuple[str, ...]:
    return tuple(
        name for name in FailpointDelay.allowed if any(fnmatchcase(name, pattern) for pattern in component.failpoints)
    )
