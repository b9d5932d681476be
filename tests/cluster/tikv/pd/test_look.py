"""The names of the leaders that PD reports."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

from quorumquake.cluster.tikv.pd.api import PdError, PdRegion
from quorumquake.cluster.tikv.pd.operations import PdFaults


def test_after_a_restore_an_id_may_belong_to_another_store():
    regions = [PdRegion(2, b"", b"", (1,), 1, healthy=True)]
    api = SimpleNamespace(
        leader=AsyncMock(side_effect=["pd1", None, "pd1"]),
        regions=AsyncMock(side_effect=[regions, PdError("no answer"), regions]),
        stores=AsyncMock(side_effect=[[SimpleNamespace(id=1, address=store)] for store in ("kv1", "kv2")]),
    )
    faults, leaders = PdFaults(api, str), []
    for _ in range(3):
        asyncio.run(faults.look())
        leaders.append(faults.leaders()["region 2"])
    assert leaders == ["kv1", "kv1", "kv2"]
