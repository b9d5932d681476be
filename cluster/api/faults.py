"""What the nemesis uses: small abilities, of which a cluster has some, and ``Faults``, which unites them.

Each method returns what it measured. Undoing a fault twice is harmless.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final, Literal, Protocol

import msgspec

from quorumquake.cluster.api.links import Cut, Degradation

BEGINS_THERE: Final = "it begins there already"  # ``why`` in the evidence of a split at the start of a region


class Evidence(msgspec.Struct):
    """A measurement that shows whether a fault, or its removal, has taken effect.

    Attributes:
        verified: the measurement confirms the effect. Unverified faults make the verdict about coverage unknown.
        measured: what was measured, as JSON values, for example ``{"state": "dead"}`` or ``{"offset_ms": 59960}``.
    """

    verified: bool
    measured: dict[str, Any] = {}


class Failpoint(msgspec.Struct, frozen=True, omit_defaults=True):
    """A named place in the code of a server, and what ``percent`` of the threads do that pass it."""

    name: str
    action: Literal["sleep", "return", "panic"]
    percent: int = 100
    sleep_ms: int = 0


class Processes(Protocol):
    """The ability to kill, stop and pause servers."""

    async def kill(self, node: str) -> Evidence:
        """Kill the process (SIGKILL), which loses its memory and all unsynced writes."""
        ...

    async def stop(self, node: str) -> Evidence:
        """Ask the process to exit (SIGTERM), and wait until it has."""
        ...

    async def start(self, node: str) -> Evidence:
        """Restart the process from its disk."""
        ...

    async def pause(self, node: str) -> Evidence:
        """Freeze the process. Its clocks continue."""
        ...

    async def resume(self, node: str) -> Evidence:
        """Let a frozen process continue."""
        ...


class Network(Protocol):
    """The ability to cut and degrade the links between nodes."""

    async def partition(self, cut: Cut) -> Evidence:
        """Drop all messages on these links, in addition to other cuts in force."""
        ...

    async def heal(self, cut: Cut) -> Evidence:
        """Remove this cut. Links that another cut holds remain cut."""
        ...

    async def degrade(self, nodes: Sequence[str], how: Degradation) -> Evidence:
        """Degrade the network of these nodes; ``Degradation()`` restores it."""
        ...


class Links(Protocol):
    """The ability to degrade single links. ``Faults`` does not require it."""

    async def degrade_links(self, cut: Cut, how: Degradation, *, on: bool, measures: bool = True) -> Evidence:
        """Add loss, delay or a limited rate to these links between servers, or take it away. Other faults stay.

        Without ``measures``, it verifies the fault only by reading its rules back, which is quicker.
        """
        ...

    async def degrade_clients(self, cut: Cut, how: Degradation, *, on: bool) -> Evidence:
        """Do the same to links that begin or end at ``CLIENTS``. The harness's own calls do not use these links."""
        ...


class Clocks(Protocol):
    """The ability to set the clocks of nodes.

    Attributes:
        restart_resets_clocks: clocks belong to the process, as on a real cluster: a restart returns them to true time,
            and only the clocks of a running process can be set. In the simulation, clocks belong to the machine.
    """

    restart_resets_clocks: bool

    async def skew(self, node: str, offset_ns: int) -> Evidence:
        """Set the wall clock to true time plus ``offset_ns``; 0 removes the skew."""
        ...

    async def drift(self, node: str, ppm: int) -> Evidence:
        """Make both clocks run ``ppm`` parts per million faster than true time; 0 removes the drift."""
        ...

    async def step_monotonic(self, node: str, offset_ns: int) -> Evidence:
        """Step the monotonic clock. TiKV does not promise to survive this (nemesis ``clock-beyond``)."""
        ...


class Leaders(Protocol):
    """The ability to find and move the leaders of PD and of regions. Leaders change, so ask just before a fault."""

    async def look(self) -> None:
        """Refresh what ``pd_leader``, ``region_leader`` and ``leaders`` return. Never raises."""
        ...

    def leaders(self) -> Mapping[str, str]:
        """Map ``pd``, and ``region ID`` for each region that has a leader, to the name of the leading node."""
        ...

    def region_starts(self) -> Sequence[bytes] | None:
        """Return the clients' keys at which regions begin, as of the last ``look``; None if that is not certain."""
        ...

    def pd_leader(self) -> str | None:
        """Return the PD member that leads."""
        ...

    def region_leader(self, key: bytes) -> str | None:
        """Return the store that leads the region of ``key``."""
        ...

    async def transfer_pd_leader(self) -> Evidence:
        """Make PD elect another leader."""
        ...

    async def transfer_region_leader(self, key: bytes) -> Evidence:
        """Transfer the leadership of the region of ``key`` to another store with a replica."""
        ...

    async def lead_from(self, replica: int) -> Evidence:
        """Make each region's replica with this number its leader; replicas count from 0, in the order of stores."""
        ...


class Regions(Protocol):
    """The ability to split, merge and move regions."""

    async def split_region(self, key: bytes) -> Evidence:
        """Split the region of ``key`` at ``key``."""
        ...

    async def transfer_region(self, key: bytes) -> Evidence:
        """Move a replica of the region of ``key`` to a store that has none."""
        ...

    async def merge_region(self, key: bytes, *, only: bool = False) -> Evidence:
        """Merge the region of ``key`` with a neighbour. Without ``only``, a cluster may take another region."""
        ...

    async def shuffle(self, what: str, on: bool) -> Evidence:
        """Start or stop a PD scheduler that moves ``leader``, ``region`` or ``hot-region`` at random."""
        ...

    async def incomplete_regions(self) -> int:
        """Return how many regions have too few replicas, or one that is down or far behind.

        Return -1 if the cluster does not answer.
        """
        ...


class Place(msgspec.Struct, frozen=True):
    """Where a region is: its leader, its followers, and the stores to which it could move, all by name."""

    region: int
    leader: str
    followers: list[str]
    spare: list[str]  # the stores that could replace one of its followers
    neighbour: str  # the leader of the region into which ``merge_region`` would merge it at once; else empty
    addresses: dict[str, str]  # ``HOST:PORT`` of each store
    led: dict[str, list[int]]  # the ids of the regions that each store leads
    is_moving: bool = False  # PD is changing the region, and would refuse or drop an order for it


class Aims(Protocol):
    """The ability to locate a region and choose its leader. ``Faults`` does not require it."""

    async def place_of(self, key: bytes) -> Place | None:
        """Return where the region of ``key`` is; None if it has no leader."""
        ...

    async def hand_over(self, key: bytes, store: str) -> Evidence:
        """Let a store lead the region of ``key``. If it has no replica, it gets one by a snapshot."""
        ...


class Membership(Protocol):
    """The ability to add and remove stores."""

    async def add_store(self, node: str) -> Evidence:
        """Add a new store with this name, and wait until it serves regions or a limit has passed."""
        ...

    async def remove_store(self, node: str) -> Evidence:
        """Remove a store that ``add_store`` has added, after PD has moved its regions away."""
        ...


class Outages(Protocol):
    """The ability to keep a server away for minutes, and to replace it. ``Faults`` does not require it."""

    async def prepare_outage(self, calm_s: float) -> None:
        """Let each store lead an idle region, which then stays in place for ``calm_s``. Never raises."""
        ...

    async def hold_down(self, node: str, *, on: bool) -> dict[str, Any]:
        """Stop or resume the restarts of a server that ends itself. Return facts about it, for the evidence."""
        ...

    async def revive(self, node: str) -> None:
        """Start a server again if it has ended itself."""
        ...

    async def stall_disk_and_log(self, node: str) -> Evidence:
        """Block the server's writes to its disk and to its log, until ``stall_disk`` unblocks them."""
        ...

    async def retire(self, node: str) -> Evidence:
        """Let the cluster give up a dead server: a store loses its replicas, and a member of PD its membership."""
        ...

    async def readmit(self, node: str) -> Evidence:
        """Undo ``retire``, so that the server can start: a store with its old data, a member of PD without any."""
        ...


class OwnFaults(Protocol):
    """The ability to run the commands of a hosts file. Only a cluster with such a file has it."""

    async def own_fault(self, name: str, on: bool) -> Evidence:
        """Start or stop the fault ``[faults.NAME]``."""
        ...


class Failpoints(Protocol):
    """The ability to set failpoints. ``Faults`` does not require it."""

    async def set_failpoints(self, nodes: Sequence[str], points: Sequence[Failpoint], *, on: bool) -> Evidence:
        """Set these points on each node, or remove them. The evidence of the removal says which ones fired."""
        ...


class Disks(Protocol):
    """The ability to cut the power of nodes, and to stall, slow and fill their disks."""

    async def cut_power(self, node: str, after_start_ms: int = 0) -> Evidence:
        """Kill the process, and discard what it has not synced; ``start`` undoes this.

        With ``after_start_ms``, first restart it and wait so long.
        """
        ...

    async def stall_disk(self, node: str, on: bool) -> Evidence:
        """Block all writes to the node's disk, or unblock them if ``on`` is false."""
        ...

    async def slow_disk(self, node: str, iops: int) -> Evidence:
        """Limit the node's disk to ``iops`` writes a second; 0 removes the limit."""
        ...

    async def fill_disk(self, node: str, on: bool, reserve_ms: int = 0) -> Evidence:
        """Fill the node's disk, or free it again if ``on`` is false.

        For the first ``reserve_ms``, some of the space that the server reserves stays free.
        """
        ...


class Faults(Processes, Network, Clocks, Leaders, Regions, Membership, Disks, Protocol):
    """All faults that the nemesis can inject. A cluster refuses those that it lacks."""
