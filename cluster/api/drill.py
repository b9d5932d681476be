"""Cheap queries that a drill repeats several times a second: the regions of some keys, and the servers' state.

Servers are named as nodes. Each query takes a few seconds at most, and raises nothing: None means no answer.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple, Protocol

from quorumquake.harness.records.stalls.bound import Timers
from quorumquake.harness.records.stalls.probes import ReplicaState

PD_GROUP: Final = 0  # stands for the Raft group of PD's members, where a region's id is expected
SLOW_SCORE: Final = 80  # from this score on, PD gives a store no leaders, and evicts no other one
EVICTING_SCORE: Final = 100


class SeenRegion(NamedTuple):
    """A region that has some of the keys.

    Attributes:
        keys: the indexes of the watched keys that lie in the region.
        leader: empty if none is known.
        voters: the stores whose replicas count for a majority.
        lagging: the stores whose replicas PD lists as pending or down.
    """

    id: int
    keys: range
    leader: str
    voters: tuple[str, ...]
    lagging: tuple[str, ...] = ()


class SeenStores(NamedTuple):
    """What PD says of the stores.

    Attributes:
        states: such as ``Up`` or ``Disconnected``.
        slow_scores: from 1 to 100; empty if the stores report none.
        evicted: the stores whose leaders PD moves away because they were slow; None if PD does not say.
        busy: the stores that get no leaders yet, as after a start.
    """

    states: Mapping[str, str]
    slow_scores: Mapping[str, int] = {}
    evicted: tuple[str, ...] | None = ()
    busy: tuple[str, ...] = ()


class Lookout(Protocol):
    """Watches the regions of some keys. Only ``readmit`` changes the cluster."""

    async def regions(self) -> list[SeenRegion] | None:
        """Return the regions of the watched keys, in key order. Just after a split, the list can have a gap."""
        ...

    async def count_regions(self) -> int | None:
        """Return the number of all regions in the cluster."""
        ...

    async def pd_leader(self) -> str | None:
        """Return the member that a majority of PD follows; empty if a majority answers, and does not agree on one."""
        ...

    async def stores(self) -> SeenStores | None:
        """Return the state of the stores."""
        ...

    async def replica(self, group: int, node: str) -> ReplicaState | str:
        """Return the state that a replica of a region or of ``PD_GROUP`` reports, or why it reports none."""
        ...

    async def timers(self) -> tuple[Timers, dict[str, str]]:
        """Return the timers of the running servers, and the settings behind them that the servers reveal, as text."""
        ...

    async def readmit(self) -> None:
        """Try to end the eviction of slow stores at once. PD goes on evicting a store that becomes slow later."""
        ...

    async def close(self) -> None:
        """Close the connections."""
        ...


OpenLookout = Callable[[Sequence[bytes]], Lookout]  # takes the sorted keys
