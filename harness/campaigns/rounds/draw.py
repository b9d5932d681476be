"""Draws the next round of a search: offers it to each sort of round, and lets the first one that is due draw it."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from quorumquake.harness.campaigns.rounds.catalogue import SORTS, reserved_nemeses
from quorumquake.harness.campaigns.rounds.guide import Guide
from quorumquake.harness.campaigns.rounds.sort import Sort, Turn
from quorumquake.harness.campaigns.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.core.rng import Streams


def draw_next(
    tally: RoundsTally, running: Sequence[Round] = (), corpus: Sequence[Round] = (), version: str = ""
) -> Recipe:
    """Draw the next round of a search, and count it in the tally.

    Args:
        tally: the search so far.
        running: the rounds that other machines are carrying out, with their planned lengths.
        corpus: the rounds of earlier searches.
        version: the version that TiKV reports; by default its tag counts.
    """
    guide = Guide([*corpus, *tally.rounds, *running])
    possible = [sort for sort in SORTS if sort.is_possible_with(tally.given)]
    turns = {
        sort: turn_of(sort, tally, _offered_so_far(sort, tally) + 1, guide, running=running, version=version)
        for sort in possible
    }
    only = [sort for sort in possible if sort.is_only_sort(turns[sort])]
    chosen = only[0] if only else next(sort for sort in possible if sort.is_due(turns[sort]))
    recipe = chosen.draw(turns[chosen])
    tally.count_round(chosen.name)
    return replace(recipe, sort=recipe.sort or chosen.name)


def draw_sample(tally: RoundsTally) -> Recipe:
    """Draw a usual round without faults, to try the user's options before the search begins."""
    usual = SORTS[-1]
    turn = turn_of(usual, replace(tally, nemeses=()), 0, Guide(tally.rounds))
    return replace(usual.draw(turn), sort=usual.name)


def turn_of(
    sort: Sort, tally: RoundsTally, number: int, guide: Guide, *, running: Sequence[Round] = (), version: str = ""
) -> Turn:
    """Return the turn of a sort that has this number."""
    drawn = tally.sorts_drawn.get(sort.name, 0)
    streams = Streams(tally.seed)
    return Turn(
        number=number,
        drawn=drawn,
        stream=streams("round", number) if sort.shares_turns else streams(sort.name, drawn + 1),
        tally=tally,
        running=running,
        given={**tally.given, "version": version} if version else tally.given,
        nemeses=[name for name in tally.nemeses if name not in reserved_nemeses()],
        themes=tally.themes.get(sort.name, ()),
        guide=guide,
    )


def _offered_so_far(sort: Sort, tally: RoundsTally) -> int:
    """Return the number of rounds that this sort, a later one in the list, or one that shares its turns has drawn."""
    counted = {*SORTS[SORTS.index(sort) :], *(each for each in SORTS if each.shares_turns and sort.shares_turns)}
    return sum(tally.sorts_drawn.get(each.name, 0) for each in counted)
