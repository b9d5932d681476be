"""What the clients of some clusters can do in addition to ``cluster.api.Store``."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextvars import ContextVar
from typing import Final, Protocol, TypeGuard, TypeVar, runtime_checkable

import msgspec

from quorumquake.cluster.api import ReadFrom, Snapshot, Store, Txn

T = TypeVar("T")

COMMIT_DEADLINE: Final[ContextVar[int]] = ContextVar("COMMIT_DEADLINE", default=0)
"""The deadline of this task's commits, in percent of the usual duration of a commit; 0: none. For client-go."""


class ReadsLatest(Protocol):
    """What a ``Store`` has instead of snapshots at timestamps."""

    async def read_latest(self, body: Callable[[Txn], Awaitable[T]], read_from: ReadFrom = "leader") -> T:
        """Run ``body``, perhaps twice, in a transaction that only reads; return its result."""
        ...


def reads_latest(store: Store) -> TypeGuard[ReadsLatest]:
    """Return whether a store is of this kind. Every read asks, and ``isinstance`` is slow for protocols."""
    return hasattr(store, "read_latest")


def waits_for_connections(store: Store) -> bool:
    """Return whether each transaction needs a connection of its own, for which ``begin`` may wait."""
    return getattr(store, "waits_for_connections", False)


class ScansReverse(Protocol):
    """What a ``Txn`` and a ``Snapshot`` also have if their client can scan from the end of a range."""

    async def scan_reverse(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read the last ``limit`` keys of ``start <= key < end``, the highest first. ``end`` must not be empty."""
        ...


def scans_reverse(reader: Txn | Snapshot) -> bool:
    """Return whether a transaction or a snapshot is of this kind."""
    return hasattr(reader, "scan_reverse")


@runtime_checkable
class Compacts(Protocol):
    """What a ``Store`` also has if its servers keep garbage until they compact their files, as TiKV does."""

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
    """What a ``Store`` also has if it can read from a replica of its choice, whoever leads."""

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
        """Raise the safe point."""
        ...
