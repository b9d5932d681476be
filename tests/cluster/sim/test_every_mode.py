"""Every way to commit and to read, under faults: reads are exact, commits are complete and in the order of time."""

import pytest

from tests.cluster.sim import every_mode
from tests.support import properties


@pytest.mark.long
@pytest.mark.parametrize("seed", range(2 * properties.SEEDS))
def test_nothing_contradicts_the_versions_that_the_servers_hold(seed):
    history = every_mode.run(seed, faults=1 + seed % 2)
    assert history.reads
    assert not history.mistakes()


@pytest.mark.long
def test_every_mode_happens():
    history = every_mode.run(1, seconds=5, faults=0)
    assert not history.mistakes()
    assert len(history.reads) > 1000
    assert {(mode, mode) for mode in every_mode.COMMITS} <= set(history.committed_by)
    assert {("leader", "leader"), ("follower", "follower"), ("stale", "stale")} <= set(history.served_as)


@pytest.mark.long
@pytest.mark.parametrize("bug", ["async-lock-skipped", "old-read-index", "read-index-skips-locks"])
def test_each_planted_bug_of_these_modes_is_a_mistake(bug):
    assert any(every_mode.run(seed, faults=3, bugs=frozenset({bug})).mistakes() for seed in range(5))
