"""Which clusters that do not get ready may be probed for a stall."""

import asyncio
import itertools
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from quorumquake.cluster.tikv.pd import readiness
from quorumquake.cluster.tikv.pd.api import PdRegion
from quorumquake.harness.core.errors import EnvironmentFailure, RegionsNotReady
from tests.cluster.virtual_time import in_virtual_time

STORES = (1, 2, 3)


@pytest.mark.parametrize(
    ("replicas", "started", "waits_s"),
    [(3, 996, [7]), (3, 980, [0]), (3, 0, [0]), (3, 5000, [10]), (1, 996, [])],
    ids=["young", "old", "unknown", "clock ahead", "no election"],
)
def test_a_new_cluster_splits_only_when_its_stores_vote(monkeypatch, replicas, started, waits_s):
    monkeypatch.setattr(readiness, "time", SimpleNamespace(time=lambda: 1000))
    monkeypatch.setattr(readiness, "asyncio", clock := AsyncMock())
    api = AsyncMock()
    api.replicas.return_value = replicas
    api.last_store_start.return_value = started
    in_virtual_time(readiness.wait_for_votes(api, 10))
    assert [call.args[0] for call in clock.sleep.call_args_list] == waits_s


@pytest.mark.parametrize(
    ("lagging", "full", "expected"),
    [
        ([(3,), ()], [], RegionsNotReady),
        ([(3,), (3,)], [], EnvironmentFailure),  # perhaps no message reaches that store
        ([(3,), ()], [(1, 100)], EnvironmentFailure),
        ([], [], EnvironmentFailure),
    ],
)
def test_a_replica_is_a_suspect_only_if_its_store_keeps_up_elsewhere(monkeypatch, lagging, full, expected):
    monkeypatch.setattr(readiness, "READY_S", 0)
    api = AsyncMock()
    api.stores.return_value = [SimpleNamespace(state="Up")] * 3
    api.replicas.return_value = 3
    api.full_disks.return_value = full
    api.regions.return_value = [
        PdRegion(number, b"", b"", STORES, leader=1, healthy=not late, voters=STORES, epoch=(1, 1), lagging=late)
        for number, late in enumerate(lagging)
    ]
    with pytest.raises(EnvironmentFailure, match="not ready") as raised:
        in_virtual_time(readiness.wait_until_ready(api, 3, AsyncMock()))
    assert raised.type is expected


@pytest.mark.parametrize(
    ("replicas", "is_new", "waits"), [(3, True, False), (3, False, True), (1, True, True)], ids=["new", "old", "single"]
)
def test_only_new_replicas_prove_that_pd_has_made_its_own_splits(replicas, is_new, waits):
    api = AsyncMock()
    api.stores.return_value = [SimpleNamespace(state="Up")] * 3
    api.replicas.return_value = replicas
    stores = STORES[:replicas]
    api.regions.return_value = [PdRegion(2, b"", b"", stores, leader=1, healthy=True, voters=stores, epoch=(1, 1))]

    async def waited_s():
        await readiness.wait_until_ready(api, 3, AsyncMock(), is_new=is_new)
        return asyncio.get_running_loop().time()

    assert in_virtual_time(waited_s()) == pytest.approx(readiness.STABLE_S * waits, abs=0.15)


def test_a_cluster_whose_regions_keep_changing_is_not_ready(monkeypatch):
    monkeypatch.setattr(readiness, "READY_S", 3)
    api = AsyncMock()
    api.stores.return_value = [SimpleNamespace(state="Up")] * 3
    api.replicas.return_value = 3
    api.regions.side_effect = ([PdRegion(number, b"", b"", STORES, 1, True)] for number in itertools.count())
    with pytest.raises(EnvironmentFailure, match="keep changing"):
        in_virtual_time(readiness.wait_until_ready(api, 3, AsyncMock()))
