"""A seed draws the same trials each time, so that users can repeat a search. Another release may draw others."""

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


def test_a_seed_draws_the_same_trials_and_another_seed_others():
    assert simulated_runs(1) == simulated_runs(1) != simulated_runs(2)
