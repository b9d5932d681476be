"""How far the Raft log of a store is behind that of its leader."""

import asyncio
from collections.abc import Collection
from typing import NamedTuple

from quorumquake.cluster.api.drill import Lookout, SeenRegion
from quorumquake.harness.records.stalls.probes import ReplicaState


class Lag(NamedTuple):
    """The position that the leader of a region has committed, and the last one in a follower's log."""

    committed: int
    last: int

    @property
    def entries(self) -> int:
        """How many committed entries the follower lacks."""
        return max(self.committed - self.last, 0)


async def lag_in(region: SeenRegion, nodes: Collection[str], lookout: Lookout) -> Lag | None:
    """Return the lag of the most advanced voter among these nodes; None unless all of them and the leader answer."""
    asked = [store for store in region.voters if store in nodes]
    if not asked or not region.leader:
        return None
    leader, *own = await asyncio.gather(*(lookout.replica(region.id, store) for store in (region.leader, *asked)))
    lasts = [state.last for state in own if isinstance(state, ReplicaState)]
    if isinstance(leader, str) or leader.role != "leader" or len(lasts) < len(own):
        return None
    return Lag(leader.committed, max(lasts))
