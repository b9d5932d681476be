"""A kept cluster does not silently begin a run with a store that gets no leaders."""

import asyncio
from types import SimpleNamespace

import httpx
import pytest

from quorumquake.cluster.api.drill import SeenStores
from quorumquake.cluster.tikv import cluster as tikv_cluster
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.pd import readiness
from quorumquake.harness.core.errors import EnvironmentFailure
from tests.cluster.tikv.test_borders import INSIDE, Pd
from tests.cluster.virtual_time import in_virtual_time


class Lookout:
    """PD has evicted kv1, whose score takes the given values in turn."""

    def __init__(self, scores, evicted=("kv1",)):
        self.scores = list(scores)
        self.evicted = evicted

    async def stores(self):
        score = self.scores.pop(0) if self.scores[1:] else self.scores[0]
        return SeenStores({"kv1": "Up"}, {"kv1": score}, self.evicted)

    async def readmit(self):
        self.evicted = ()

    async def close(self):
        pass


class PdWithoutTransfers(Pd):
    def answer(self, request):
        if request.url.path.endswith("/stores"):
            stores = [{"store": {"id": n, "address": f"kv{n}:1", "state_name": "Up"}, "status": {}} for n in (1, 2, 3)]
            return httpx.Response(200, json={"stores": stores})
        return httpx.Response(200, json={}) if b"transfer-leader" in request.content else super().answer(request)


@pytest.fixture
def start(monkeypatch):
    """Return a function that starts a kept cluster, and returns its warnings."""
    monkeypatch.setattr(readiness, "SPREAD_S", 1)  # each question costs CPU time

    async def warnings_of(pd, lookout):
        monkeypatch.setattr(
            Access, "http_client", lambda *_: httpx.AsyncClient(transport=httpx.MockTransport(pd.answer))
        )
        monkeypatch.setattr(tikv_cluster, "TikvLookout", lambda *_: lookout)
        cluster = tikv_cluster.TikvCluster([SimpleNamespace(name="pd1", role="pd", address="127.0.0.1", port=1)])
        cluster.servers.check = lambda _: asyncio.sleep(0)
        try:
            await cluster.start(INSIDE)
        finally:
            await cluster.stop()
        return cluster.facts.get("start_warnings", [])

    return lambda pd, lookout: in_virtual_time(warnings_of(pd, lookout))


def test_an_eviction_is_ended_once_the_score_has_fallen(start):
    lookout = Lookout([100, 90, 70])
    (warning,) = start(Pd(), lookout)
    assert ("evicted kv1" in warning, lookout.evicted) == (True, ())


def test_a_store_that_stays_slow_stops_the_run(start):
    with pytest.raises(EnvironmentFailure, match="kv1 for slow"):
        start(Pd(), Lookout([100]))


def test_stores_that_get_no_leader_are_named(start):
    (warning,) = start(PdWithoutTransfers(), Lookout([1], evicted=()))
    assert ("kv1" in warning, "kv2" in warning, "kv3" in warning) == (False, True, True)
