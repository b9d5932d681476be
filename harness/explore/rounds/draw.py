"""Draws the next round of a search, from the sort whose turn it is."""

import math
from collections.abc import Sequence

from msgspec.structs import replace

from quorumquake.harness.core.rng import Streams
from quorumquake.harness.explore.rounds.aiming import draw_aimed
from quorumquake.harness.explore.rounds.catalogue import SORTS, reserved_nemeses
from quorumquake.harness.explore.rounds.guide import Guide
from quorumquake.harness.explore.rounds.length import fits
from quorumquake.harness.explore.rounds.sort import Sort, Turn
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.explore.rounds.turns import next_sort


def draw_next(
    tally: RoundsTally,
    running: Sequence[Round] = (),
    corpus: Sequence[Round] = (),
    version: str = "",
    *,
    left_s: float = math.inf,
    length_s: float | None = None,
) -> Recipe | None:
    """Draw the next round of a search, and count it in the tally. Return None if no round fits into the time.

    Args:
        tally: the search so far.
        running: the rounds that other machines are carrying out, with their planned lengths.
        corpus: the rounds of earlier searches.
        version: the version that TiKV reports; empty: use the tag of its image.
        left_s: the time until the search must end.
        length_s: the length of each round, if the user has fixed it.
    """
    guide = Guide([*corpus, *tally.rounds, *running])
    turns = _offered(tally, guide, running, version)
    fitting = [sort for sort in turns if fits(sort, tally.rounds, left_s, length_s)]
    if not fitting:
        return None
    first = [sort for sort in fitting if sort.comes_first(turns[sort])]
    if not first and (aimed := draw_aimed({sort: turns[sort] for sort in fitting}, tally, running)):
        tally.count_round(aimed.sort)
        return aimed
    chosen = first[0] if first else next_sort(fitting, tally, guide)
    recipe = chosen.draw(turns[chosen])
    tally.count_round(chosen.name)
    return replace(recipe, sort=recipe.sort or chosen.name)


def untried_sorts(tally: RoundsTally, version: str = "") -> list[Sort]:
    """Return the sorts that can draw and are not urgent, but have no ended round yet."""
    ended = {round_.recipe.sort for round_ in tally.rounds}
    return [sort for sort in _offered(tally, Guide(()), (), version) if not sort.is_urgent and sort.name not in ended]


def draw_sample(tally: RoundsTally) -> Recipe:
    """Draw a usual round without faults, to try the user's options before the search begins."""
    usual = SORTS[-1]
    return replace(usual.draw(turn_of(usual, replace(tally, nemeses=()), Guide(tally.rounds))), sort=usual.name)


def turn_of(sort: Sort, tally: RoundsTally, guide: Guide, *, running: Sequence[Round] = (), version: str = "") -> Turn:
    """Return the next turn of a sort. Its random numbers do not depend on the turns of the other sorts."""
    drawn = tally.sorts_drawn.get(sort.name, 0)
    reserved = reserved_nemeses()
    return Turn(
        drawn=drawn,
        stream=Streams(tally.seed)(sort.name, drawn + 1),
        tally=tally,
        running=running,
        given=tally.given_to_all | ({"version": version} if version else {}),
        nemeses=[name for name in tally.nemeses if name not in reserved],
        themes=tally.themes.get(sort.name, ()),
        guide=guide,
    )


def _offered(tally: RoundsTally, guide: Guide, running: Sequence[Round], version: str) -> dict[Sort, Turn]:
    """Return the sorts that can draw the next round, in the order of the catalogue."""
    possible = [sort for sort in SORTS if sort.is_possible_with(tally.given)]
    turns = {sort: turn_of(sort, tally, guide, running=running, version=version) for sort in possible}
    only = [sort for sort in possible if sort.is_only_sort(turns[sort])]
    return {sort: turns[sort] for sort in only[:1] or [sort for sort in possible if sort.can_draw(turns[sort])]}
