"""A cluster as a whole: its nodes, what it supports, its start and its end."""

from collections.abc import Callable, Coroutine, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, Literal, Protocol

import msgspec

from quorumquake.cluster.api.backups import DISTURB_STORAGE
from quorumquake.cluster.api.ddl_owner import RESIGN_OWNER
from quorumquake.cluster.api.faults import Clocks, Disks, Faults, Leaders, Membership, Network, Processes, Regions
from quorumquake.cluster.api.inside_stores import CHANGE_SETTINGS, DAMAGE_FILES, SLOW_THREADS
from quorumquake.cluster.api.slow_stores import DELAY_SYNCS, LIMIT_CPU
from quorumquake.cluster.api.store import Store
from quorumquake.harness.core.time import Clock
from quorumquake.harness.history.server_exits import ServerExit

Role = Literal["pd", "tikv", "tidb"]


class Node(msgspec.Struct, frozen=True):
    """A server that can be the target of faults. Servers with the same role, such as ``pd`` or ``db``, are peers.

    ``labels`` has the name and the value of each label that says where it runs.
    """

    name: str
    role: str
    zone: str = ""
    labels: tuple[tuple[str, str], ...] = ()


class Capability(msgspec.Struct, frozen=True):
    """Whether a cluster supports a kind of fault, and if not, why."""

    available: bool
    reason: str = ""

    @staticmethod
    def unless(reason: str) -> Capability:
        """Return an available capability if ``reason`` is empty, and otherwise an unavailable one."""
        return Capability(not reason, reason)


# The methods of ``Faults`` that inject a fault. A cluster that supports one also supports the method that undoes it.
INJECTIONS: Final = (
    "partition",
    "kill",
    "stop",
    "pause",
    "skew",
    "drift",
    "step_monotonic",
    "degrade",
    "transfer_pd_leader",
    "transfer_region_leader",
    "split_region",
    "transfer_region",
    "merge_region",
    "shuffle",
    "add_store",
    "cut_power",
    "stall_disk",
    "slow_disk",
    "fill_disk",
)

# The injections of each ability, by its name: ``processes`` stands for ``kill``, ``stop`` and ``pause``.
FAULT_ABILITIES: Final = frozendict({
    ability.__name__.lower(): tuple(name for name in INJECTIONS if hasattr(ability, name))
    for ability in (Processes, Network, Clocks, Leaders, Regions, Membership, Disks)
})

# What ``degrade`` can do. Some clusters support only a part of it.
ASPECTS: Final = ("loss", "delay", "duplicate", "reorder", "rate")
# It can also delay by queues of the packet filter. Only faults that ask for this use it, so old seeds keep theirs.
QUEUED_DELAY: Final = "queued_delay"
LINK_RATE: Final = "link_rate"  # ``degrade_links`` can limit the rate

# The harness can kill its own clients, if they run in processes of their own.
KILL_CLIENT: Final = "kill_client"
# It can disturb their connections, if these lead through ``cluster.connections.proxy``.
CUT_CONNECTIONS: Final = "cut_connections"
# With client-go, it can give commits a deadline, disturb single requests, and cut the clients off from nodes. Other
# clusters do not list these.
HURRY_COMMITS: Final = "hurry_commits"
DISTURB_REQUESTS: Final = "disturb_requests"
AIM_AT_CHANGES: Final = "aim_at_changes"  # see ``cluster.api.faults.Aims``
CUT_OFF_CLIENTS: Final = "cut_off_clients"
SET_FAILPOINTS: Final = "set_failpoints"  # only on servers that the harness has created
RELAY_RAFT: Final = "relay_raft"  # see ``cluster.api.raft.RaftMessages``
KEEP_OUTAGES: Final = "keep_outages"  # see ``cluster.api.faults.Outages``
REPLACE_NODES: Final = "replace_nodes"
WHY_UNLISTED: Final = frozendict({
    **dict.fromkeys(
        (RELAY_RAFT, SLOW_THREADS, CHANGE_SETTINGS, DAMAGE_FILES),
        "it needs --cluster docker, which creates the stores for this run",
    ),
    KEEP_OUTAGES: "it needs a cluster that the run creates: use --cluster sim or --cluster docker",
    DISTURB_STORAGE: "it needs --backups and --cluster docker",
    DELAY_SYNCS: "it needs --cluster sim or --cluster docker",
    RESIGN_OWNER: "it needs --cluster docker with --tidb, or a hosts file with the status port of a TiDB",
    LIMIT_CPU: "it needs --cluster docker",
    REPLACE_NODES: "it needs --cluster docker",
    SET_FAILPOINTS: "it needs --cluster docker, and a TiKV that was built with failpoints",
    HURRY_COMMITS: "it needs a real TiKV with --client client-go, and no --target",
    DISTURB_REQUESTS: "it needs a real TiKV with --client client-go, and no --target",
    AIM_AT_CHANGES: "it needs --cluster docker",
    CUT_OFF_CLIENTS: "it needs --cluster docker with --client client-go, and no --target",
})

# What some workloads need.
COLLECT_GARBAGE: Final = "collect_garbage"
READ_REPLICAS: Final = "read_replicas"  # reads from followers, and stale reads
CHOOSE_LEADERS: Final = "choose_leaders"
PLACE_REPLICAS: Final = "place_replicas"  # by placement rules
TIMESTAMPS: Final = "timestamps"  # that order all transactions, and snapshots at them
CHANGE_SCHEMAS: Final = "change_schemas"  # with TiDB's global variables, so the cluster must be made for the run
READ_TABLES: Final = "read_tables"  # by the coprocessor; the keys lie among those of TiDB, so the cluster must be ours
READ_WEAKLY: Final = "read_weakly"  # such a read can end a store (tikv#20000), so the cluster must be that of one run
ABILITIES: Final = (COLLECT_GARBAGE, READ_REPLICAS, CHOOSE_LEADERS, PLACE_REPLICAS, TIMESTAMPS)


OnStep = Callable[[str], None]  # receives what the harness does now, such as ``creating the containers``


def ignore_step(what: str) -> None:
    """Do nothing: an ``OnStep`` for callers that show no progress."""


class Cluster(Protocol):
    """A cluster, together with the clock by which it runs. ``cluster.facilities`` has what is optional."""

    @property
    def name(self) -> str:
        """The kind of cluster: ``sim``, ``docker``, ``external`` or ``sql``."""
        ...

    @property
    def deterministic(self) -> bool:
        """Whether the same seed gives the same history."""
        ...

    @property
    def clock(self) -> Clock:
        """The cluster's time, virtual or real."""
        ...

    @property
    def nodes(self) -> tuple[Node, ...]:
        """The servers that can be targets of faults."""
        ...

    @property
    def faults(self) -> Faults:
        """The faults that can be injected."""
        ...

    def run[T](self, main: Coroutine[Any, Any, T]) -> T:
        """Run the coroutine on this cluster's event loop, virtual or real."""
        ...

    def capabilities(self) -> Mapping[str, Capability]:
        """Return whether each of ``INJECTIONS``, ``ASPECTS``, ``KILL_CLIENT`` and ``ABILITIES`` is supported."""
        ...

    @property
    def pd_addresses(self) -> tuple[str, ...]:
        """The addresses for clients in other processes. If empty, clients must run in this process."""
        ...

    async def start(self, split_keys: Sequence[bytes], on_step: OnStep = ignore_step) -> None:
        """Start the cluster and wait until it serves; then split its regions at these keys.

        ``on_step`` gets the name of each step that takes long, when it begins. Steps may be left out of a log, but
        never a ``WarningText``.

        Raises:
            EnvironmentFailure: the cluster cannot be reached, or does not start.
        """
        ...

    async def stop(self) -> None:
        """Stop the cluster, or only disconnect from it if it was running before."""
        ...

    def store(self, client: str) -> Store:
        """Return a new client. In the simulation, its name selects its links and random streams."""
        ...

    async def find_exits(self, origin_ns: int) -> list[ServerExit] | None:
        """Return the servers that have ended since ``start`` although no fault had stopped them.

        Args:
            origin_ns: the start of the run, in nanoseconds since 1970.

        Returns:
            All exits so far, in order; None if this cluster cannot see them.

        Raises:
            EnvironmentFailure: they cannot be found now.
        """
        ...

    async def save_logs(self, folder: Path) -> None:
        """Write what each node has logged since ``start`` to ``folder/NODE.log``. Skips missing logs.

        Each line begins with the true time at which it was logged, in RFC 3339.
        """
        ...

    def describe(self) -> dict[str, Any]:
        """Return versions, addresses and settings for the report, as JSON values."""
        ...
