"""Every way to commit and to read, under faults: reads are exact, commits are complete and in the order of time."""

import pytest

from tests.cluster.sim import every_mode
from tests.support import properties


@pytest.mark.long
@pytest.mark.parametrize("seed", range(1, 1 + properties.SEEDS))
def test_nothing_contradicts_the_versions_that_the_servers_hold(seed):
    history = every_mode.run(seed, seconds=10, clients=5, faults=1 + seed % 2)
    assert history.reads
    assert not history.mistakes()


@pytest.mark.long
def test_every_mode_happens():
    history = every_mode.run(1, seconds=3, faults=0)
    assert not history.mistakes()
    assert len(history.reads) > 500
    assert {(mode, mode) for mode in every_mode.COMMITS} <= set(history.committed_by)
    assert {("leader", "leader"), ("follower", "follower"), ("stale", "stale")} <= set(history.served_as)


@pytest.mark.long
def test_a_planted_bug_is_a_mistake():
    assert every_mode.run(0, seconds=2, faults=0, bugs=frozenset({"async-lock-skipped"})).mistakes()
