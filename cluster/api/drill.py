"""Cheap queries that a run repeats, up to several times a second: the regions of some keys, and the servers' state.

Servers are named as nodes. Each query takes a few seconds at most, and raises nothing: None means no answer.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import Final, NamedTuple, Protocol

from quorumquake.harness.records.drill.disaster_entries import State
from quorumquake.harness.records.drill.entries import Entry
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
        leaders: how many of all regions each store leads.
    """

    states: Mapping[str, str]
    slow_scores: Mapping[str, int] = frozendict()
    evicted: tuple[str, ...] | None = ()
    busy: tuple[str, ...] = ()
    leaders: Mapping[str, int] = frozendict()


class SeenProcess(NamedTuple):
    """A server's process: its start time, which reveals a restart, its CPU time since then, and its resident bytes."""

    started: float
    cpu_s: float
    memory: int


class Lookout(Protocol):
    """Watches the regions of some keys. Only ``readmit`` changes the cluster. ``members`` names those of PD."""

    members: Sequence[str]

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

    async def sync_state(self) -> tuple[str, int] | None:
        """Return the state of DR Auto-Sync and its number; the state is empty if that mode is off."""
        ...

    async def replica(self, group: int, node: str) -> ReplicaState | str:
        """Return the state that a replica of a region or of ``PD_GROUP`` reports, or why it reports none."""
        ...

    async def process(self, node: str) -> SeenProcess | None:
        """Return what a server's metrics say of its process. Unlike the other queries, this one is costly."""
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


class Watch(Protocol):
    """The latest state of the cluster according to PD. ``Run.watch`` has it from time 0 of the history on.

    The attributes are fresh only within ``closely``, or after ``refresh``.

    Attributes:
        lookout: for further queries. It watches a drill's accounts, or else the keys at which faults can aim.
        regions: the last list that covered all these keys. A region without a known leader keeps its previous leader.
        pd_leader: empty while PD has none, or does not answer.
        last_pd_leader: the last known leader of PD.
        stores: None while PD does not answer.
        evicted: the stores that PD has last listed as slow.
        sync_state: the last state of DR Auto-Sync that PD has reported; empty if that mode is off.
        restless_at: when a leader has last moved, or a store was last unable to take leaders.
        on_sync: a disaster sets it, and gets each change of ``sync_state``.
    """

    lookout: Lookout
    regions: list[SeenRegion]
    pd_leader: str
    last_pd_leader: str
    stores: SeenStores | None
    evicted: tuple[str, ...]
    sync_state: str
    restless_at: int
    on_sync: Callable[[State], None] | None

    def listening(self, listener: Callable[[Entry], None]) -> AbstractContextManager[None]:
        """Return a context in which ``listener`` gets each change. Uses may overlap.

        These are the changes of regions, evictions and PD's leader, and the machine's load. Enter the context before
        the first poll, as in ``during_run``, to get the first list of regions.
        """
        ...

    def closely(self) -> AbstractAsyncContextManager[None]:
        """Return a context that refreshes the attributes at once, and then several times a second. Uses may overlap."""
        ...

    async def refresh(self) -> None:
        """Refresh the attributes once."""
        ...

    async def poll_sync(self, *, is_last: bool = False) -> None:
        """Ask for ``sync_state``. With ``is_last``, ``on_sync`` gets any answer, to show how long the state held."""
        ...

    def regions_led(self) -> Counter[str]:
        """Return how many of ``regions`` each store leads."""
        ...

    def slow_score(self, store: str) -> int:
        """Return a store's slow score; 0 if it is not known."""
        ...

    def facts(self, *, is_real: bool) -> dict[str, str]:
        """Describe the cluster and the machine, in words by their headings."""
        ...
