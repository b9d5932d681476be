"""Guided rounds, the usual ones: a drawn workload with drawn options, which ``guide.py`` steers towards rare states.

A round has few faults, and mostly one mode each to lock, to commit and to read, because one fault or mode can
repair what another broke ("swarm testing").
"""

from typing import Final

from msgspec.structs import replace

from quorumquake.harness.core.rng import by_weight
from quorumquake.harness.explore.rounds.choices import (
    API_VERSION,
    OpenChoices,
    beyond_driver,
    draw_limits,
    draw_nemeses,
    nemeses_for,
    possible_workloads,
)
from quorumquake.harness.explore.rounds.deep_run import DeepRun
from quorumquake.harness.explore.rounds.sort import Turn
from quorumquake.harness.explore.rounds.tally import Recipe
from quorumquake.nemesis.registry import CHURN, RAFT

# Most of TiKV's bugs were in splits, merges and snapshots, and needed a late message as well.
_RAFT_AND_CHURN: Final = by_weight({(RAFT, CHURN): 4, (RAFT,): 1, (CHURN,): 1, (): 2})
# These values load the stores least.
_LEAST_WORK: Final = frozendict({"replicas": 3, "change-feed": False, "accounts": 20})

_FRESH_ONE_IN: Final = 2  # one round in two is no variant, so that the search does not stay near its first rounds
_NEW_NEMESES_ONE_IN: Final = 3  # one variant in three gets new nemeses, and keeps the seed and so the settings


class Guided(DeepRun):
    """A new recipe, or a variant of a round that reached rare states."""

    name = "guided"
    rank = 100  # the usual sort, which must be last
    title = "other workloads"
    weight = 2  # only this sort draws most of the workloads and nemeses
    shortest_s = 60

    def can_draw(self, turn: Turn) -> bool:
        """Offer a round to every search."""
        del turn
        return True

    def draw(self, turn: Turn) -> Recipe:
        """Draw a round with the user's workload, or else with any workload."""
        return draw_guided(turn, turn.tally.workload)


def draw_guided(turn: Turn, workload: str | None) -> Recipe:
    """Draw several new recipes, or several variants of one round, and return the most promising one."""
    stream, given, guide = turn.stream, turn.given, turn.guide
    lacking = beyond_driver(given)
    workloads = [workload] if workload else possible_workloads(given, lacking, turn.nemeses)
    workloads = guide.untried(workloads) or workloads
    parent = None if stream.chance(1, _FRESH_ONE_IN) else guide.draw_parent(stream, workloads)
    chosen = parent.workload if parent else stream.choice(workloads)
    fitting = nemeses_for(chosen, turn.nemeses, given.get("nemesis", ()) if turn.tally.workload else ())
    # All candidates share this choice, because raft and churn deserve their share also when their states are common.
    raft_and_churn = stream.choice(_RAFT_AND_CHURN)
    missing_version, is_starved = guide.missing_version(chosen), guide.starves(chosen)
    choices = OpenChoices(chosen, given, lacking)

    def draw_candidate() -> Recipe:
        seed = stream.below(2**32)
        drawn = draw_nemeses(stream, fitting, raft_and_churn)
        if parent and parent.nemeses and set(parent.nemeses) <= set(fitting):
            if drawn != parent.nemeses and stream.chance(1, _NEW_NEMESES_ONE_IN):
                seed = parent.seed
            else:
                drawn = parent.nemeses
        options, workload_options = choices.draw(stream, parent)
        if missing_version and API_VERSION in options:
            options[API_VERSION] = missing_version
        recipe = Recipe(chosen, seed, drawn, options | draw_limits(stream, given, parent), workload_options)
        return _with_less_work(recipe) if is_starved else recipe

    return guide.most_promising(draw_candidate)


def _with_less_work(recipe: Recipe) -> Recipe:
    """Return a recipe with which a slow cluster completes more operations. Raft with churn gets no third nemesis."""
    raft_and_churn = tuple(name for name in recipe.nemeses if name in (RAFT, CHURN))
    return replace(
        recipe,
        nemeses=raft_and_churn if len(raft_and_churn) > 1 else recipe.nemeses,
        options={name: _LEAST_WORK.get(name, value) for name, value in recipe.options.items()},
        workload_options={name: _LEAST_WORK.get(name, value) for name, value in recipe.workload_options.items()},
    )
