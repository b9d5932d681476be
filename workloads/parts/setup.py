"""Writes the initial values of a workload, and does not return before they are surely there."""

import asyncio
import contextlib
from collections.abc import Mapping
from typing import Final

from quorumquake.cluster.api import Snapshot, Store, Txn
from quorumquake.cluster.api.errors import StoreError
from quorumquake.cluster.api.store import reads_latest
from quorumquake.harness.core.errors import EnvironmentFailure

ATTEMPTS: Final = 30
ATTEMPT_S: Final = 10.0
PAUSE_S: Final = 0.5
BATCH: Final = 256  # keys in one transaction


async def write_initial(store: Store, values: Mapping[bytes, bytes]) -> None:
    """Write these keys; return once a new snapshot shows all of them.

    A reported commit is not trusted: values that are missing in a new snapshot are written again.

    Raises:
        EnvironmentFailure: the attempts are used up, or a key has another value.
    """
    last: BaseException | None = None
    for _ in range(ATTEMPTS):
        try:
            async with asyncio.timeout(ATTEMPT_S):
                missing = await _missing(store, values)
                if not missing:
                    return
                await _write(store, missing)
            continue
        except (StoreError, TimeoutError) as failure:
            last = failure
        await asyncio.sleep(PAUSE_S)
    raise EnvironmentFailure(f"the initial values could not be written in {ATTEMPTS} attempts: {last!r}")


async def _missing(store: Store, values: Mapping[bytes, bytes]) -> dict[bytes, bytes]:
    keys = list(values)
    found: dict[bytes, bytes] = {}

    async def read(snapshot: Snapshot | Txn) -> None:
        for start in range(0, len(keys), BATCH):
            found.update(await snapshot.batch_get(keys[start : start + BATCH]))

    if reads_latest(store):
        await store.read_latest(read)
    else:
        await read(await store.snapshot(await store.current_timestamp()))
    for key, data in found.items():
        if data != values[key]:
            raise EnvironmentFailure(f"the key {key!r} is in use already; run identifiers must not be used twice")
    return {key: data for key, data in values.items() if key not in found}


async def _write(store: Store, values: Mapping[bytes, bytes]) -> None:
    items = list(values.items())
    for start in range(0, len(items), BATCH):
        txn = await store.begin("optimistic")
        try:
            for key, data in items[start : start + BATCH]:
                await txn.put(key, data)
        except BaseException:
            with contextlib.suppress(StoreError):
                await txn.rollback()
            raise
        await txn.commit()
