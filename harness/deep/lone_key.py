"""The lone key of a deep run: a region of its own that gets only one-phase commits, and reads at safe timestamps.

In the workload's regions, each lock tells TiKV how far a replica must have come before its safe timestamp may rise.
A one-phase commit writes no lock, so only a region without any shows whether TiKV tracks these commits, too.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any, Final

from quorumquake.cluster.api import LOGICAL_BITS, Faults
from quorumquake.harness.deep.safe_point import LEAST_REACH_MS
from quorumquake.nemesis.churn import attempt

_OLDEST: Final = LEAST_REACH_MS // 2 << LOGICAL_BITS  # the age of a safe timestamp that is still worth a read


@contextlib.asynccontextmanager
async def splitting_off(key: bytes, faults: Faults) -> AsyncIterator[None]:
    """Give a key its own region while the block runs. If PD refuses, the key can reveal fewer bugs."""

    async def split() -> None:
        for border in (key, key + b"~"):
            await attempt(faults.split_region(border))

    orders = asyncio.create_task(split())
    try:
        yield
    finally:
        orders.cancel()
        await asyncio.wait([orders])


async def put_in_one_phase(store: Any, key: bytes, value: bytes) -> int:
    """Write a key, and return the commit_ts."""
    txn = await store.begin("optimistic", "one-phase")
    await txn.get(key)  # now it has its start_ts, so it conflicts with all later steps if its commit is late
    await txn.put(key, value)
    return await txn.commit()


async def get_at_safe_ts(store: Any, key: bytes, now_ts: int) -> tuple[int, str, bytes | None]:
    """Read a key from a random replica; return that replica's safe timestamp, its store's address, and the value."""
    replica = await store.find_safe_replica(key, key + b"\0", now_ts - _OLDEST)
    snapshot = await store.snapshot(replica.ts, replica=replica)
    return replica.ts, replica.address, (await snapshot.batch_get([key])).get(key)
