"""Checks before a run whether a real cluster serves transactions, so that a wrong address gives one clear message."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from quorumquake.cluster.api import Store
from quorumquake.cluster.api.errors import StoreError
from quorumquake.cluster.hosts.tunnels import proxy_variables
from quorumquake.harness.core.errors import EnvironmentFailure

KEY: Final = b"quorumquake/probe"  # only read, never written
RETRY_S: Final = 10.0  # enough for a region to elect a new leader
_WRONG_API: Final = {  # by TiKV's name of the error
    "InvalidKeyMode": "uses API version 2: name a keyspace with --keyspace NAME, such as --keyspace DEFAULT",
    "ApiVersionNotMatched": "uses API version 1, which has no keyspaces: omit --keyspace",
}


async def probe(store: Store, addresses: Sequence[str]) -> None:
    """Get a timestamp, and read one key in a transaction.

    Args:
        store: a client of the cluster.
        addresses: PD's addresses, for the messages.

    Raises:
        EnvironmentFailure: PD does not answer, the stores have another API version, or the read fails for 10 s.
    """
    where = ", ".join(addresses)
    try:
        await store.current_timestamp()
    except StoreError as error:
        direct = f"; clients connect directly, not through {max(names)}" if (names := proxy_variables()) else ""
        raise EnvironmentFailure(
            f"no PD answers at {where} ({error}): check that the cluster runs and that this is PD's client address"
            f"{direct}"
        ) from None
    deadline = asyncio.get_running_loop().time() + RETRY_S
    while True:
        try:
            return await _read_one_key(store)
        except StoreError as error:
            for sign, sentence in _WRONG_API.items():
                if sign in str(error):
                    raise EnvironmentFailure(f"the cluster at {where} {sentence}") from None
            if asyncio.get_running_loop().time() >= deadline:
                raise EnvironmentFailure(
                    f"PD answers at {where}, but a read failed ({error}): check that the TiKV stores are running"
                ) from None
        await asyncio.sleep(0.5)


async def _read_one_key(store: Store) -> None:
    txn = await store.begin("optimistic")
    try:
        await txn.get(KEY)
    finally:
        await txn.rollback()
