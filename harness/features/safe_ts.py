"""``--read-from safe-ts``: each stale read uses the newest timestamp that one replica calls safe.

A stale read of a fixed age is far below that timestamp, so it does not notice a replica that promises a little too
much. For the checkers these are ordinary stale reads: they must return exactly what was committed at their timestamp.
"""

import random
from collections.abc import Callable, Sequence
from typing import Any, cast

from quorumquake.cluster.api import ReadSource, Store
from quorumquake.cluster.api.layer import Layer
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.core.op import SAFE_TS
from quorumquake.harness.feature import Feature
from quorumquake.harness.records.table.keys import TABLE_END, TABLE_PREFIX
from quorumquake.harness.records.table.selects import Part, Query
from quorumquake.workloads.parts.modes import require_client_go
from quorumquake.workloads.parts.registry import traits_of


class SafeTsReads(Feature):
    """Moves the stale reads of a run to the safe timestamps of replicas."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.read_from == SAFE_TS

    def refuse(self, workload: Workload) -> None:
        option = f"--read-from {SAFE_TS}"
        require_client_go(self.spec, option)
        traits = traits_of(workload)
        if traits.reach_ms or "stale" in traits.own_modes:
            raise UsageError(f"{option} does not work with {self.spec.workload}, which chooses its own timestamps")

    def wrap_store(self, store: Store, context: Callable[[], Any]) -> Store:
        return cast("Store", SafeTsStore(store))


class SafeTsStore(Layer):
    """Adds ``safe_snapshot`` to a store. It must wrap the layers that guard the safe point and remove padding."""

    def __init__(self, inner: Store) -> None:
        super().__init__(inner)
        self._oldest_ts: dict[int, int] = {}  # by epoch: the first timestamp that was known to follow its set-up

    def safe_snapshot(self, after_set_up: int, epoch: int) -> SafeTsSnapshot:
        """Return a snapshot at a replica's safe timestamp; see ``cluster.api.store.ReadsAtSafeTs``."""
        return SafeTsSnapshot(self.inner, self._oldest_ts.setdefault(epoch, after_set_up))


class SafeTsSnapshot:
    """A snapshot whose first read chooses a replica of the keys that it reads, and takes its safe timestamp.

    Attributes:
        ts: the timestamp of all its reads; 0 until a replica is chosen. It is at least ``oldest_ts``.
    """

    def __init__(self, store: Any, oldest_ts: int) -> None:
        self._store = store
        self._oldest_ts = oldest_ts
        self._opened: Any = None
        self.ts = 0

    @property
    def read_sources(self) -> Sequence[ReadSource]:
        """The replica that answered each read request so far."""
        return self._opened.read_sources if self._opened else ()

    async def get(self, key: bytes) -> bytes | None:
        """Read one key."""
        return (await self.batch_get([key])).get(key)

    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys; absent keys are left out."""
        if not keys:
            return {}
        key = random.choice(keys)
        return await (await self._open(key, key + b"\0")).batch_get(keys)

    async def scan(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read at most ``limit`` keys of ``start <= key < end`` from the leaders, in order."""
        return await (await self._open(start, end)).scan(start, end, limit)

    async def scan_reverse(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read the last ``limit`` keys of ``start <= key < end`` from the leaders, the highest first."""
        return await (await self._open(start, end)).scan_reverse(start, end, limit)

    async def select(self, query: Query) -> list[Part]:
        """Carry out a query on the table; see ``cluster.api.store.Selects``."""
        return await (await self._open(TABLE_PREFIX, TABLE_END)).select(query)

    async def _open(self, start: bytes, end: bytes) -> Any:
        """Return the store's snapshot. The first call chooses a replica that has keys of ``start <= key < end``."""
        if self._opened is None:
            replica = await self._store.find_safe_replica(start, end, self._oldest_ts)
            opened = await self._store.snapshot(replica.ts, replica=replica)
            if self._opened is None:  # concurrent reads of one transaction must agree on the timestamp
                self._opened = opened
                self.ts = replica.ts
        return self._opened
