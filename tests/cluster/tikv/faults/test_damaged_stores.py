"""The harness never destroys a store that the cluster still needs."""

import asyncio
from unittest.mock import AsyncMock, MagicMock

import pytest
from msgspec.structs import replace

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.api.inside_stores import Damage
from quorumquake.cluster.hosts.host import ServerState
from quorumquake.cluster.tikv.faults import damaged_stores
from quorumquake.cluster.tikv.faults.file_damage import DamagedFile
from quorumquake.cluster.tikv.pd.api import PdRegion, StoreInfo
from quorumquake.harness.core.errors import EnvironmentFailure

UP = StoreInfo(1, "", "", "Up", 1)
FLIP = Damage("table", "flip")


def bed(fourth=UP, voters=(1, 2, 3), status="running"):
    """Return the ability on four stores, their servers, and the disk."""
    server = AsyncMock(**{
        "state.return_value": ServerState(status),
        "alone.return_value": [DamagedFile("7.sst", 9, 1)],
    })
    servers = MagicMock(watch=AsyncMock(), kill=AsyncMock(), of=lambda _: [server], __getitem__=lambda *_: server)
    api = AsyncMock()
    api.stores.return_value = [UP, UP, UP, fourth]
    api.replicas.return_value = 3
    api.regions.return_value = [PdRegion(1, b"", b"", voters, 1, True, voters)]
    disk = MagicMock(call=AsyncMock(side_effect=lambda function, *more: more or function()))
    log = AsyncMock(return_value=b"[INFO] opens 7.sst\n[WARN] cannot read 7.sst")
    return (
        damaged_stores.DamagedStores(MagicMock(api=api, servers=servers), lambda _: disk, log, AsyncMock()),
        servers,
        disk,
    )


@pytest.mark.parametrize(
    "weakness",
    [
        {"fourth": replace(UP, state="Offline")},
        {"fourth": replace(UP, zone="east")},
        {"voters": (1, 2)},
        {"status": "dead"},
    ],
)
def test_a_weak_cluster_is_left_alone_also_by_the_undoing(weakness):
    files, servers, disk = bed(**weakness)
    with pytest.raises(EnvironmentFailure, match="no store may be damaged now"):
        asyncio.run(files.damage_files("kv1", FLIP))
    assert asyncio.run(files.discard_store("kv1")).verified
    assert not servers.kill.called
    assert not disk.call.called


def test_files_are_deleted_only_when_pd_has_replaced_all_replicas(monkeypatch):
    monkeypatch.setattr(damaged_stores, "drain_store", AsyncMock(side_effect=[Evidence(False), Evidence(True)]))
    files, _, disk = bed()
    asyncio.run(files.damage_files("kv1", FLIP))
    with pytest.raises(EnvironmentFailure, match="has not replaced"):
        asyncio.run(files.discard_store("kv1"))
    with pytest.raises(EnvironmentFailure, match="kv1 is not replaced yet"):
        asyncio.run(files.damage_files("kv2", FLIP))
    asyncio.run(files.discard_store("kv2"))
    assert not disk.files.wipe.called
    assert asyncio.run(files.discard_store("kv1")).measured["noticed"] == "[WARN] cannot read 7.sst"
    assert disk.files.wipe.called


def test_a_store_without_the_files_to_damage_is_an_error_that_names_their_sort():
    files, servers, _ = bed()
    servers["kv1"].alone.return_value = []
    with pytest.raises(EnvironmentFailure, match=r"kv1 .*\btable\b"):
        asyncio.run(files.damage_files("kv1", FLIP))
