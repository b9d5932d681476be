"""What workloads use: a store with its transactions and snapshots. Keys and values are bytes.

Timestamps are those of TiKV's timestamp oracle (TSO): milliseconds since 1970, shifted left by 18 bits, plus a counter.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextvars import ContextVar
from typing import Final, Literal, Protocol, TypeGuard, runtime_checkable

import msgspec

from quorumquake.harness.core.op import CommitMode, ReadFrom, ServedAs
from quorumquake.harness.core.time import LOGICAL_BITS as LOGICAL_BITS  # noqa: PLC0414 (of the interface)
from quorumquake.harness.records.table.selects import Part, Query

# How a transaction locks.
Locks = Literal["optimistic", "pessimistic"]

COMMIT_DEADLINE: Final[ContextVar[int]] = ContextVar("COMMIT_DEADLINE", default=0)
"""The deadline of this task's commits, in percent of the usual duration of a commit; 0: none. For client-go."""

STORE_NOTES: Final[ContextVar[dict[str, object]]] = ContextVar("STORE_NOTES")
"""What stores add to the completion of this task's operation, whatever the workload makes of their answers."""


def note_on_operation(name: str, value: object) -> None:
    """Add a key to the completion of the current operation, if there is one."""
    STORE_NOTES.get({})[name] = value


class ReadSource(msgspec.Struct, frozen=True, array_like=True):
    """The replica that answered a read request: its store, and the kind of read that it served.

    Clients fall back silently, for example from a follower to the leader, so this can differ from what was requested.
    """

    store: str
    served_as: ServedAs


class Txn(Protocol):
    """A transaction. After an error, call only ``rollback``; after an indefinite error of ``commit``, not even that."""

    @property
    def start_ts(self) -> int | None:
        """The timestamp of its snapshot; None if the client does not reveal it."""
        ...

    @property
    def for_update_ts(self) -> int | None:
        """The timestamp at which ``get_for_update`` has read last; None if it has not, or the client hides it."""
        ...

    @property
    def committed_by(self) -> CommitMode | None:
        """The way in which ``commit`` has succeeded; None if it has not, or nothing was written.

        Clients fall back to two phases, for example from one phase if the transaction writes to several regions.
        """
        ...

    @property
    def read_sources(self) -> Sequence[ReadSource]:
        """The replica that answered each read request so far, in order; empty if the client hides it."""
        ...

    async def get(self, key: bytes) -> bytes | None:
        """Read at start_ts, even in a pessimistic transaction."""
        ...

    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys at start_ts; absent keys are left out."""
        ...

    async def get_for_update(self, key: bytes) -> bytes | None:
        """Lock the key and read its newest committed value. Only for pessimistic transactions."""
        ...

    async def lock_keys(self, keys: Sequence[bytes]) -> None:
        """Lock keys without writing them, so that ``commit`` fails if another transaction has written them."""
        ...

    async def scan(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read at most ``limit`` keys of ``start <= key < end`` at start_ts, in order."""
        ...

    async def put(self, key: bytes, value: bytes) -> None:
        """Write a key. A pessimistic transaction locks it now."""
        ...

    async def insert(self, key: bytes, value: bytes) -> None:
        """Write a key that must not exist. Raises KeyExists: now if pessimistic, at commit if optimistic."""
        ...

    async def delete(self, key: bytes) -> None:
        """Delete a key. A pessimistic transaction locks it now."""
        ...

    async def commit(self) -> int | None:
        """Commit; return the commit_ts, or None if nothing was written.

        Raises:
            Aborted: the transaction did not happen and never will.
            StoreError: any other error is indefinite, and so is a cancellation.
        """
        ...

    async def rollback(self) -> None:
        """Give up and release all locks. Never call it after an indefinite error of ``commit``."""
        ...


class Snapshot(Protocol):
    """A read-only view of the store at one timestamp."""

    @property
    def ts(self) -> int:
        """The timestamp at which the snapshot reads."""
        ...

    @property
    def read_sources(self) -> Sequence[ReadSource]:
        """The replica that answered each read request so far, in order; empty if the client hides it."""
        ...

    async def get(self, key: bytes) -> bytes | None:
        """Read one key."""
        ...

    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys; absent keys are left out."""
        ...

    async def scan(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read at most ``limit`` keys of ``start <= key < end``, in order."""
        ...


class Store(Protocol):
    """A client of the cluster: one connection with its own region cache.

    Attributes:
        pd_addresses: ``HOST:PORT`` of each PD member; empty in the simulation.
    """

    pd_addresses: Sequence[str]

    async def begin(self, locks: Locks, commit: CommitMode = "two-phase", read_from: ReadFrom = "leader") -> Txn:
        """Start a transaction at a new timestamp.

        Args:
            locks: an optimistic transaction locks its keys when it commits, a pessimistic one as soon as it uses them.
            commit: how to commit if that is possible; ``Txn.committed_by`` has what was done.
            read_from: ``leader`` or ``follower``, for reads at start_ts. Stale reads need a ``snapshot``.
        """
        ...

    async def snapshot(self, ts: int, read_from: ReadFrom = "leader") -> Snapshot:
        """Return a snapshot at ``ts``, which may be any timestamp that PD has already passed.

        A ``stale`` read is answered by any replica that has applied everything up to ``ts``.
        """
        ...

    async def current_timestamp(self) -> int:
        """Get a new timestamp from the TSO."""
        ...

    async def collect_garbage(self, safe_point: int) -> int:
        """Let the servers remove everything that no snapshot at or after ``safe_point`` shows.

        Every transaction that began before it must have ended. Returns the safe point in force, which never falls.
        Reads at older timestamps can return wrong values from now on, or fail.

        Raises:
            RefusedByServer: the safe point has not changed.
            StoreError: any other error leaves it open.
        """
        ...

    async def close(self) -> None:
        """Close the connection."""
        ...


# What the clients of some clusters can do in addition.


class ReadsLatest(Protocol):
    """A store without snapshots at timestamps, which reads its latest data in a read-only transaction."""

    async def read_latest[T](self, body: Callable[[Txn], Awaitable[T]], read_from: ReadFrom = "leader") -> T:
        """Run ``body``, perhaps twice, in a transaction that only reads; return its result."""
        ...


def reads_latest(store: Store) -> TypeGuard[ReadsLatest]:
    """Return whether a store has ``read_latest``. Every read asks, and ``isinstance`` is slow for protocols."""
    return hasattr(store, "read_latest")


class ReadsAtSafeTs(Protocol):
    """A store whose stale reads use the newest timestamp that a replica calls safe."""

    def safe_snapshot(self, after_set_up: int, epoch: int) -> Snapshot:
        """Return a snapshot whose first read chooses the replica; until then its ``ts`` is 0.

        Args:
            after_set_up: a timestamp at which the initial values exist. The snapshot is never older than they are.
            epoch: the part of a long run that these values belong to.
        """
        ...


def reads_at_safe_ts(store: Store) -> TypeGuard[ReadsAtSafeTs]:
    """Return whether a store has ``safe_snapshot``."""
    return hasattr(store, "safe_snapshot")


class HasDeadlines(Protocol):
    """A store whose calls can give up in time, and then still say whether a commit may have happened."""

    def give_up_after(self, seconds: float | None) -> None:
        """Let all calls of this client fail once so many seconds have passed; None ends that. Rollbacks go on."""
        ...


def has_deadlines(store: Store) -> TypeGuard[HasDeadlines]:
    """Return whether a store has ``give_up_after``."""
    return hasattr(store, "give_up_after")


def waits_for_connections(store: Store) -> bool:
    """Return whether each transaction needs a connection of its own, for which ``begin`` may wait."""
    return getattr(store, "waits_for_connections", False)


class ScansReverse(Protocol):
    """A transaction or snapshot that can also scan backwards from the end of a range."""

    async def scan_reverse(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read the last ``limit`` keys of ``start <= key < end``, the highest first. ``end`` must not be empty."""
        ...


def scans_reverse(reader: Txn | Snapshot) -> bool:
    """Return whether a transaction or a snapshot can scan backwards."""
    return hasattr(reader, "scan_reverse")


class Selects(Protocol):
    """A snapshot that can read the table of the workload ``table`` through the coprocessor."""

    async def select(self, query: Query) -> list[Part]:
        """Return the answers of the stores, one for each region and page. Whole rows end with the CRC-32 of a text."""
        ...


def driver_lacks(store: Store, ability: str) -> bool:
    """Return whether the store uses a driver that lacks an ability, although its transactions have the method."""
    library = getattr(store, "library_facts", None)
    return library is not None and library.lacks(ability)


@runtime_checkable
class Compacts(Protocol):
    """A store that can count old versions and make its servers compact their files, which removes those versions."""

    async def count_old_versions(self, keys: Sequence[bytes], safe_point: int) -> int:
        """Count the versions of these keys that no snapshot at or after ``safe_point`` shows."""
        ...

    async def compact(self) -> int:
        """Let all servers compact their files; return how many did.

        Raises:
            RefusedByServer: a server cannot do it.
            StoreError: none did.
        """
        ...


class ReplicaRead(msgspec.Struct, frozen=True):
    """The values of the keys that exist, and for each key the store that answered."""

    values: dict[bytes, bytes]
    stores: dict[bytes, str]


@runtime_checkable
class ReadsReplicas(Protocol):
    """A store that can read from a chosen replica of each region, whether or not that replica leads."""

    async def read_replica(self, replica: int, keys: Sequence[bytes], ts: int) -> ReplicaRead:
        """Read keys at ``ts`` from the replica with this number of each region, counted as in ``Faults.lead_from``.

        Raises:
            StoreError: another replica answered, or none.
        """
        ...


class CollectsGarbage(Protocol):
    """The part of a ``Store`` that garbage collection needs."""

    async def current_timestamp(self) -> int:
        """Get a timestamp from PD."""
        ...

    async def collect_garbage(self, safe_point: int) -> int:
        """Raise the safe point of garbage collection; return the one in force."""
        ...
