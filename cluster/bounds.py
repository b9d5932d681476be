"""Keeps each operation above the safe point of garbage collection, whatever its workload does.

``harness.features.deep.safe_point`` chooses the bounds, and says why they are safe.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, cast

import msgspec

from quorumquake.cluster.api import Snapshot, Store
from quorumquake.cluster.api.errors import TooOld
from quorumquake.cluster.api.layer import Layer


class Bounds(msgspec.Struct, frozen=True, array_like=True):
    """What an operation may do with old timestamps.

    Attributes:
        oldest_ts: it reads at no older timestamp.
        safe_point: it collects garbage up to this timestamp at most.
    """

    oldest_ts: int = 0
    safe_point: int = 0


def bounded(store: Store, bounds: Callable[[], Bounds]) -> Store:
    """Return a store that keeps the bounds of its current operation."""
    return cast("Store", BoundedStore(store, bounds))


class BoundedStore(Layer):
    """A ``Store`` that refuses snapshots which garbage collection may reach."""

    def __init__(self, inner: Store, bounds: Callable[[], Bounds]) -> None:
        super().__init__(inner)
        self._bounds = bounds

    async def snapshot(self, ts: int, *how: Any, **named: Any) -> Snapshot:
        """Return a snapshot. Raises TooOld."""
        if ts < self._bounds().oldest_ts:
            raise TooOld(f"garbage collection may pass the timestamp {ts}")
        return await self.inner.snapshot(ts, *how, **named)

    async def collect_garbage(self, safe_point: int) -> int:
        """Collect garbage, but none that another operation needs."""
        return await self.inner.collect_garbage(min(safe_point, self._bounds().safe_point))
