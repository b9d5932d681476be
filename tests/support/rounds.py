"""Shortcuts for tests of the rounds of ``explore``."""

from unittest import mock

from msgspec.structs import replace

from quorumquake.harness.campaigns.loop import Limits, carry_out
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.explore.rounds import deep_run
from quorumquake.harness.explore.rounds.catalogue import sort_of
from quorumquake.harness.explore.rounds.choices import usual_nemeses
from quorumquake.harness.explore.rounds.draw import turn_of
from quorumquake.harness.explore.rounds.guide import Guide
from quorumquake.harness.explore.rounds.one_round import RoundResult, run_round
from quorumquake.harness.explore.rounds.source import Rounds
from quorumquake.harness.explore.rounds.summary import code_of_search, summarise_search
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from tests.support.scripted_worker import Scripted


def plan_round(order, out):
    """Plan the run of a round. A recipe that a test has written without a sort is a guided one."""
    return sort_of(replace(order.recipe, sort=order.recipe.sort or "guided")).plan(order, out)


def draw_of(sort, tally, drawn=0, nemeses=None):
    """Return the round that a sort draws after ``drawn`` others; None if it has none for this search."""
    tally = replace(tally, nemeses=tuple(tally.nemeses if nemeses is None else nemeses), sorts_drawn={sort: drawn})
    chosen = sort_of(Recipe("", 0, sort=sort))
    turn = turn_of(chosen, tally, Guide(tally.rounds))
    is_able = chosen.is_possible_with(tally.given) and chosen.can_draw(turn)
    return replace(chosen.draw(turn), sort=sort) if is_able else None


def search_in_memory(sort, folder, rounds, bug=None):
    """Return the summary of a search without Docker.

    The deep runs of this sort take 10 s on the simulated cluster, with the planted ``bug``. All other rounds are valid.
    """

    def answer(order):
        if order.recipe.sort != sort:
            return RoundResult(Round(order.number, order.recipe, ExitCode.VALID, testing_s=90))
        simulated = {"cluster": "sim", "bug": bug} if bug else {"cluster": "sim"}
        with mock.patch.object(deep_run, "_IN_EVERY_ROUND", simulated):
            return run_round(order)

    tally = RoundsTally(1, None, {}, nemeses=usual_nemeses())
    carry_out(Rounds(folder, tally, 10, ()), [Scripted(answer)], Limits(rounds))
    return summarise_search(folder, tally, code_of_search(tally))
