"""No run leaves a store evicted and passes, on a cluster that outlives it. The simulated PD is scripted for that."""

import asyncio

import pytest

from quorumquake.cluster.sim import cluster as simulation
from quorumquake.cluster.sim.drill import SimLookout
from quorumquake.harness.config.cluster_choice import ClusterChoice
from quorumquake.harness.config.options import RunOptions
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run


def run_with_slow_store(monkeypatch, *, is_ours, evicted_at_s, slow_until_s):
    """Return the run, and when it has asked PD to readmit the store."""
    readmissions = []

    class Evicts(SimLookout):
        async def stores(self):
            now = asyncio.get_running_loop().time()
            score = 100 if evicted_at_s <= now < slow_until_s else 1
            evicted = ("kv1",) if now >= evicted_at_s and not readmissions else ()
            return (await super().stores())._replace(slow_scores={"kv1": score}, evicted=evicted)

        async def readmit(self):
            readmissions.append(asyncio.get_running_loop().time())

    monkeypatch.setattr(simulation, "SimLookout", Evicts)
    plan = plan_run(make_spec("register", nemesis="none", time_limit=5, rate=2, nodes=3, seed=1))
    lasting = ClusterChoice("sim", simulated=True, owned=is_ours, real_tikv=True)
    monkeypatch.setattr(RunOptions, "cluster_choice", lasting)
    return record_run(plan, None), readmissions


def test_our_cluster_gets_its_store_back_once_that_is_no_longer_slow(monkeypatch):
    live, readmissions = run_with_slow_store(monkeypatch, is_ours=True, evicted_at_s=4, slow_until_s=15)
    assert live.failure is None
    assert len(readmissions) == 1
    assert readmissions[0] >= 15


@pytest.mark.parametrize("is_ours", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_store_that_stays_evicted_fails_the_run(monkeypatch, is_ours):
    slow_until_s = 1000 if is_ours else 0
    live, readmissions = run_with_slow_store(monkeypatch, is_ours=is_ours, evicted_at_s=4, slow_until_s=slow_until_s)
    assert isinstance(live.failure, EnvironmentFailure)
    assert "kv1" in str(live.failure)
    assert not readmissions


@pytest.mark.parametrize("is_ours", [False, True])
def test_an_earlier_eviction_is_ended_or_named_and_fails_nothing(monkeypatch, is_ours):
    live, readmissions = run_with_slow_store(monkeypatch, is_ours=is_ours, evicted_at_s=0, slow_until_s=0)
    assert (live.failure, bool(readmissions)) == (None, is_ours)
    assert any("kv1" in each for each in live.warnings) != is_ours
