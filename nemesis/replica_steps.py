"""Moves leaders and waits for replicas when a workload asks for it, after all faults have ended. Neither is a fault."""

from typing import Any, Final

from quorumquake.cluster.api import CombinedFaults, Evidence, Faults
from quorumquake.harness.core.op import AWAIT_REPLICAS, LEAD_FROM
from quorumquake.harness.system.aio import until

POLL_S: Final = 0.2


async def perform_replica_step(f: str, value: dict[str, Any], faults: Faults) -> Evidence:
    """Carry out the nemesis operation ``f`` with the arguments in ``value``, and return its evidence.

    - ``lead-from`` makes the replica with the number ``replica`` the leader of each region.
    - ``await-replicas`` waits until every region has all its replicas, at most ``limit_s`` seconds. It records their
      number, if PD says it.
    """
    if f == LEAD_FROM:
        return await faults.lead_from(value["replica"])
    assert f == AWAIT_REPLICAS, f
    incomplete = await until(faults.incomplete_regions, lambda count: not count, value["limit_s"], POLL_S)
    measured = {"incomplete_regions": incomplete}
    if isinstance(faults, CombinedFaults) and (replicas := await faults.replica_count()):
        measured["replicas"] = replicas
    return Evidence(not incomplete, measured)
