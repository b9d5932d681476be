"""Whole runs with the change feed. ``test_bugs.py`` has one for each planted bug."""

import pytest

from quorumquake.cluster.sim.bugs.bug import Bug, planted
from quorumquake.cluster.sim.feed import RegionFeed
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.shrink.simulated import simulate_and_judge
from tests.support import properties


def run_with_feed(workload, **options):
    results, _ = simulate_and_judge(make_spec(workload, change_feed=True, rate=20, **options))
    return results, next(verdict for verdict in results.verdicts if verdict.checker == "change-feed")


@pytest.mark.long
@pytest.mark.parametrize("seed", range(1, properties.SEEDS + 1))
@pytest.mark.parametrize("workload", ["scans", "bank"][: properties.SEEDS])
def test_a_sound_feed_is_valid_under_all_faults(workload, seed):
    results, feed = run_with_feed(workload, deep=True, nemesis="all", seed=seed)
    assert (feed.valid, list(results.anomalies())) == (True, []), feed.note
    assert {"not-leader", "epoch-not-match"} <= feed.details["endings"].keys()


@pytest.mark.long
def test_a_copy_that_keeps_closed_accounts_has_a_wrong_total():
    results, _ = run_with_feed("bank", bug="feed-skips-deletes", time_limit=10, seed=1)
    assert "feed-wrong-total" in results.anomaly_names()
    assert [verdict.checker for verdict in results.verdicts if verdict.valid is False] == ["change-feed"]


@pytest.mark.long
def test_a_feed_that_stalls_is_unknown_and_names_its_region():
    """This bug is not in the catalogue, because `selftest` looks for an anomaly."""
    stalls = Bug("feed-stalls", "", "", expects=())

    @stalls.replaces(RegionFeed, "_lock_timestamps")
    def stay_at_the_checkpoint(right, region, downstream):
        if downstream.request.context.region_id != 2:
            return right(region, downstream)
        return [downstream.request.checkpoint]

    with planted([stalls]):
        results, feed = run_with_feed("bank", nemesis="none", time_limit=3, seed=1)
    assert (feed.valid, list(results.anomalies())) == ("unknown", [])
    assert "region 2 on kv2" in feed.note
