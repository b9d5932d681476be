"""Under faults, all snapshots have the same total. With a planted bug they have not."""

import pytest

from tests.cluster.sim import chaos
from tests.support import properties

SEEDS = range(11, 11 + 3 * properties.SEEDS)  # with 13, an operation finds the cluster unavailable
one_worker = pytest.mark.xdist_group("chaos-runs")  # otherwise each worker repeats all runs


@pytest.fixture(scope="module")
def runs():
    return [chaos.chaos(seed, seconds=12, faults=1 + seed % 2) for seed in SEEDS]


@pytest.mark.long
@one_worker
def test_totals_are_constant_under_faults(runs):
    for seed, seen in zip(SEEDS, runs, strict=True):
        assert set(seen.totals) == {chaos.ACCOUNTS * chaos.INITIAL}, seed
    # Enough operations succeeded, and some were affected by faults.
    outcomes = {outcome for seen in runs for outcome in seen.outcomes}
    assert {"ok", "write-conflict", "unavailable"} <= outcomes
    assert sum(seen.outcomes["ok"] for seen in runs) > len(runs) * 400
    assert sum(len(seen.totals) for seen in runs) > len(runs) * 100


@pytest.mark.long
@one_worker
def test_nearly_all_faults_are_verified(runs):
    evidence = [(kind, found.verified) for seen in runs for kind, found in seen.evidence]
    assert len({kind for kind, verified in evidence if verified}) >= len(chaos.KINDS) // 2
    # A leader cannot be transferred while there is none, and two faults may affect the same node. Regions can merge
    # only after a split.
    unverified = [kind for kind, verified in evidence if not verified and kind != "merge"]
    assert len(unverified) <= len(evidence) // 5
    assert {kind for seen in runs[1::2] for kind, found in seen.evidence if not found.verified} <= {
        "leader",
        "pd",
        "split",
        "merge",
    }


@pytest.mark.long
def test_a_planted_bug_changes_totals():
    seen = chaos.chaos(1, seconds=3, faults=0, bugs=frozenset({"skip-write-conflict"}))
    assert set(seen.totals) - {chaos.ACCOUNTS * chaos.INITIAL}
