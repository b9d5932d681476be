"""A seed draws the trials that it drew in 61a251f0, so that users can repeat a search."""

import hashlib

import msgspec
import pytest

from quorumquake.harness.campaigns import soak
from quorumquake.harness.campaigns.fuzz.draw import draw_programs
from quorumquake.harness.campaigns.rounds.draw import draw_recipe, usual_nemeses
from quorumquake.harness.campaigns.rounds.tally import Round, SearchTally
from quorumquake.harness.campaigns.search import RunSearch, SearchTrial
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.run.plan import make_spec


def digest(trials):
    return hashlib.sha256(msgspec.json.encode(trials)).hexdigest()[:12]


def simulated_runs(seed):
    search = RunSearch(make_spec("append", nemesis="all", seed=seed), frozenset())
    commands = []
    for _ in range(3):
        for spec in search.generation():
            commands.append(spec.command_line())
            search.merge(SearchTrial(spec, ExitCode.VALID, reached={f"state{spec.seed % 9}": spec.seed % 99}))
    return commands


def rounds(seed):
    tally = SearchTally(seed, None, {})
    for number in range(1, 25):
        recipe = draw_recipe(tally, number, usual_nemeses())
        reached = {"merges": recipe.seed % 99} if recipe.nemeses else {}
        tally.rounds.append(Round(number, recipe, ExitCode.VALID, reached=reached))
    return [each.recipe for each in tally.rounds]


def programs(seed):
    return draw_programs(seed << 32, 5, ())


def soak_runs(first):
    searches = soak._searches()
    return [soak._draw(searches, number).command_line() for number in range(first, first + 20)]


@pytest.mark.parametrize(
    ("draw", "seed", "expected"),
    [
        (simulated_runs, 1, "1f410e4308c7"),
        (simulated_runs, 2, "d2633b22d28a"),
        (rounds, 1, "e5bb0d74f88b"),
        (rounds, 2, "867034886baa"),
        (programs, 1, "12c121b8f5bd"),
        (programs, 2, "04772041a883"),
        (soak_runs, 0, "5842f0f83f0e"),
    ],
)
def test_a_seed_draws_the_same_trials(draw, seed, expected):
    assert digest(draw(seed)) == expected
