"""A seed draws the same trials each time, so that users can repeat a search. Another release may draw others."""

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.explore.rounds.choices import usual_nemeses
from quorumquake.harness.explore.rounds.draw import draw_next
from quorumquake.harness.explore.rounds.tally import Round, RoundsTally
from quorumquake.harness.explore.simulated.draw import RunSearch
from quorumquake.harness.run.plan import make_spec


def simulated_runs(seed):
    search = RunSearch(make_spec("append", nemesis="all", seed=seed), frozenset(), set(), [])
    commands = []
    for number in range(40):
        spec = search.spec(number)
        commands.append(spec.command_line())
        search.merge(number, {f"state{spec.seed % 9}": spec.seed % 99})
    return commands


def rounds(seed):
    tally = RoundsTally(seed, None, {}, nemeses=usual_nemeses())
    for _ in range(20):
        recipe = draw_next(tally)
        tally.rounds.append(Round(tally.drawn, recipe, ExitCode.VALID, testing_s=90, states=list(recipe.nemeses)))
    return [ended.recipe for ended in tally.rounds]


@pytest.mark.parametrize("draw", [simulated_runs, rounds])
def test_a_seed_draws_the_same_trials_and_another_seed_others(draw):
    assert draw(1) == draw(1) != draw(2)
