"""What a cluster may offer a run in addition to the protocol ``Cluster``.

Such a cluster has a method ``facilities()``. A run reads the result only through ``facilities_of``.
"""

from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO, Protocol

import msgspec

from quorumquake.cluster.api import Cluster, Evidence, OnStep
from quorumquake.harness.config.deployment import Sites
from quorumquake.harness.records.stalls.bound import Timers

if TYPE_CHECKING:  # a struct would resolve lazy imports, and the check of a stored run needs none of these
    from quorumquake.cluster.api.backups import BackupFolder
    from quorumquake.cluster.api.drill import OpenLookout
    from quorumquake.cluster.api.stalls import Probes
    from quorumquake.cluster.connections.proxy import Proxy
    from quorumquake.cluster.hosts.inventory.file import HostsFile
    from quorumquake.cluster.hosts.pods.api import Namespace
    from quorumquake.harness.history.kept_data import KeptData
    from quorumquake.harness.records.leaks import Reading
    from quorumquake.harness.records.reach import Reach
    from quorumquake.harness.records.usage import Usage


class Facilities(msgspec.Struct, frozen=True, kw_only=True):
    """The optional parts of a cluster; by default it has none. ``routes`` and ``recipe`` are final after ``start``.

    Attributes:
        meter: counts what the servers do.
        proxy: stands between the clients and the servers, or the service, if a fault needs it.
        routes: ``SERVER=PROXY`` for each server that the clients reach through the proxy.
        names: name and address of each server whose name this machine does not know.
        tidb_addresses: ``HOST:PORT`` for SQL of each TiDB server, by its name; also before ``start``.
        preferred_members: the members of PD with the highest priority; none if all have the same.
        sites: those of DR Auto-Sync; None unless the harness has set that mode up.
        name_at: returns the name of the node at ``HOST:PORT``.
        recipe: how the clients connect, if they use no client library of TiKV.
        service: the service above the cluster, whose process faults treat as a client.
        upgrades: upgrades the nodes.
        hosts: limits the faults, if the nodes belong to the user.
        kubernetes: where a Job must carry out the run.
        notes: returns sentences on the configuration, which the user should read before the cluster starts.
        failure: returns why a part of the harness in the cluster has failed, which ends the run; else nothing.
        postpone_stop: returns a context in which ``stop`` leaves the servers running and reachable, and all calls of
            ``run`` share one event loop. Its end stops the cluster.
        save_data: kills the servers and copies their data into a folder, if they were made for this run.
        expect_lost_store: before ``start``, gives the stores the timers for ``outage-replace-store``.
        lacks_auto_sync: whether the cluster is known to have no DR Auto-Sync, before it is asked.
        pruner: frees the memory of a long simulated run.
        reached: how often the simulation has reached each of ``cluster.sim.states.STATES``.
        timers: returns the servers' timers, also before ``start``; the defaults unless the run creates the cluster.
        failover_timers: like ``timers``, but without stores whose slow elections decide no failover.
        probes: returns the requests of probes, if the cluster is simulated.
        message_recorder: the relay between the stores, if the run has one.
        backup_folder: after ``start``, the folder that all stores share, if the run has backups.
        holdings: measures the stores, if they were made for this run.
        split_regions: after ``start``, splits regions at these keys and spreads their leaders, if the cluster is ours.
        preload: after ``start``, fills the cluster. It takes the workload's split keys, and a file for errors.
        lookout: after ``start``, opens the ``Lookout`` of the run's watch, if the cluster is a TiKV.
        pid_of: returns the process of a node's server, or 0, if the servers run on this machine.
    """

    meter: Meter | None = None
    proxy: Proxy | None = None
    routes: Sequence[str] = ()
    names: tuple[tuple[str, str], ...] = ()
    tidb_addresses: Mapping[str, str] = frozendict()
    preferred_members: tuple[str, ...] = ()
    sites: Sites | None = None
    name_at: Callable[[str], str] = str
    recipe: StoreRecipe | None = None
    service: ClientProcesses | None = None
    upgrades: Upgrades | None = None
    hosts: UserHosts | None = None
    kubernetes: InKubernetes | None = None
    expect_lost_store: Callable[[], None] | None = None
    lacks_auto_sync: bool = False
    pruner: Prunes | None = None
    reached: Mapping[str, int] = frozendict()
    notes: Callable[[], Sequence[str]] = tuple
    failure: Callable[[], str] = str
    postpone_stop: Callable[[], AbstractContextManager[None]] = nullcontext
    save_data: Callable[[Path], Coroutine[Any, Any, KeptData]] | None = None
    timers: Callable[[], Timers] = Timers
    failover_timers: Callable[[], Timers] | None = None
    probes: Callable[[], Probes] | None = None
    message_recorder: RecordsMessages | None = None
    backup_folder: BackupFolder | None = None
    holdings: Holdings | None = None
    preload: Callable[[Sequence[bytes], OnStep, BinaryIO], Coroutine[Any, Any, None]] | None = None
    split_regions: Callable[[Sequence[bytes], OnStep], Awaitable[None]] | None = None
    lookout: OpenLookout | None = None
    pid_of: Callable[[str], Awaitable[int]] | None = None


def facilities_of(cluster: Cluster) -> Facilities:
    """Return what a cluster offers now. Unlike ``isinstance``, this also sees through a user's ``__getattr__``."""
    facilities: Callable[[], Facilities] = getattr(cluster, "facilities", Facilities)
    return facilities()


def notes_of(clusters: Iterable[Cluster]) -> list[str]:
    """Return the notes of several clusters, each sentence once."""
    return list(dict.fromkeys(note for cluster in clusters for note in facilities_of(cluster).notes()))


class Meter(Protocol):
    """Counts what the servers do.

    Attributes:
        every_s: the seconds between two readings; 0 if one at the end is enough.
    """

    every_s: float

    async def begin(self) -> None:
        """Count from now on."""
        ...

    async def read(self) -> Reach:
        """Return the counts of server events so far, such as elections and splits. It waits a few seconds at most."""
        ...

    async def close(self) -> None:
        """Stop counting."""
        ...


class Holdings(Protocol):
    """Measures the resources that the stores use, and what they may leak. ``time_ns`` stamps the entries."""

    def bounds_ms(self) -> dict[str, int]:
        """Return how long an idle store may keep each holding."""
        ...

    async def usage(self, time_ns: int, may_read_disks: Callable[[], bool]) -> list[Usage]:
        """Measure each store that runs."""
        ...

    async def read(self, time_ns: int, nodes: Collection[str] | None, suspects: Collection[str]) -> list[Reading]:
        """Read these idle stores, or all. The readings of the ``suspects`` also name their removed replicas."""
        ...


class RecordsMessages(Protocol):
    """Writes the messages between the stores to a file. No method raises an error."""

    def record_to(self, path: Path, safe_point: int) -> None:
        """Name the file and the first safe point, before the cluster starts."""
        ...

    def note_origin(self, monotonic_ns: int) -> None:
        """Add time 0 of the history to the record."""
        ...

    def note_safe_point(self, ts: int) -> None:
        """Add to the record that garbage collection is about to go up to ``ts``."""
        ...

    async def end_record(self) -> None:
        """Write the remaining messages and the end mark. The stores can still exchange messages."""
        ...


class StoreRecipe(msgspec.Struct, frozen=True):
    """How a client process opens the stores of a cluster that no client library of TiKV can reach.

    Attributes:
        function: ``module:name`` of a function that takes ``settings``, and returns an ``OpenStore``.
        settings: any JSON value.
    """

    function: str
    settings: Any


class ClientProcesses(Protocol):
    """The operating-system processes in which the workload's clients run."""

    async def kill(self) -> Evidence:
        """Kill one client process (SIGKILL) while it is busy, and start a replacement."""
        ...

    async def next_commit(self) -> object:
        """Wait until a client sends a commit. Only needed if the clients connect through a proxy."""
        ...


class Upgrades(Protocol):
    """Replaces the servers of nodes by those of another release."""

    async def why_not_now(self) -> str:
        """Return why no server may be stopped now; empty if the cluster is healthy."""
        ...

    async def upgrade(self, name: str) -> Evidence:
        """Upgrade a node, and wait until it serves. If it does not, ``why`` in the evidence says so."""
        ...

    async def heal(self) -> str:
        """Undo what an unfinished upgrade holds up between its steps; return the problem if that fails."""
        ...


class Prunes(Protocol):
    """Frees the memory of a simulated cluster during a long run."""

    def prune_versions(self, reach_ms: int) -> bool:
        """Remove the MVCC versions that were older than ``reach_ms`` at the previous call, to free memory.

        Return False if that is not possible now.
        """
        ...

    def prune_clients(self) -> None:
        """Remove closed clients."""
        ...


class UserHosts(Protocol):
    """The nodes of a cluster that belongs to the user.

    Attributes:
        hosts_file: says which faults are allowed.
        alarm: why the run must end now; else empty.
        facts: what the run has learned of the servers, for the report.
    """

    hosts_file: HostsFile
    alarm: str
    facts: dict[str, Any]

    def expect(self, needs: Collection[str], keys: tuple[bytes, bytes]) -> None:
        """Before ``start``, say which methods of ``Faults`` the run uses, and where its keys begin and end."""
        ...

    async def occupy(self, split_keys: Sequence[bytes], on_step: OnStep) -> None:
        """Reserve the nodes, and give the run regions of its own. Call it when a client has read from the cluster."""
        ...

    async def require_calm(self, targets: Collection[str]) -> None:
        """Raise an EnvironmentFailure unless all servers run, and the ``targets`` can tolerate another fault."""
        ...


class InKubernetes(Protocol):
    """A cluster in the namespace ``space``. ``secret`` is the name of the client's secret and its path in the Job."""

    space: Namespace
    cluster_name: str
    secret: tuple[str, str] | None

    def whereabouts(self) -> str:
        """Return a line with the context, the namespace and the pods that the run will touch."""
        ...
