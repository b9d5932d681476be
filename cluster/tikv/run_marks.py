"""The marks by which runs on a user's cluster say which keys are theirs, and whether they are going.

A run writes its mark before any other key, renews it now and then, and changes it after its last write. The marks are
in the cluster, so a command on any machine sees them.
"""

import asyncio
import contextlib
import secrets
import time
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Final

import msgspec

from quorumquake.cluster.api.errors import StoreError
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.plain_keys import plain_keys
from quorumquake.harness.core.errors import EnvironmentFailure

MARKS: Final = b"qq/.runs/"
RENEW_S: Final = 300
_WRITE_S: Final = 20.0


class Mark(msgspec.Struct, frozen=True):
    """What a run says of itself. ``seen_s`` is the time of its machine, in seconds since 1970."""

    prefix: bytes
    seen_s: int
    has_ended: bool = False


@contextlib.asynccontextmanager
async def marked(
    prefix: bytes, library: str, addresses: Sequence[str], access: Access, warn: Callable[[str], object]
) -> AsyncIterator[None]:
    """Mark the keys below ``prefix`` as in use during the block. If that fails, there is only a warning."""
    key = MARKS + secrets.token_hex(8).encode()

    async def write(*, has_ended: bool = False) -> bool:
        with contextlib.suppress(StoreError, TimeoutError, EnvironmentFailure):
            async with plain_keys(library, addresses, access) as keys, asyncio.timeout(_WRITE_S):
                await keys.put(key, msgspec.json.encode(Mark(prefix, int(time.time()), has_ended)))
                return True
        return False

    async def renew() -> None:
        while True:
            await asyncio.sleep(RENEW_S)
            await write()

    if not await write():
        warn("the cluster was not told that this run is going, so `quorumquake keys` shows it as abandoned")
    renewing = asyncio.create_task(renew())
    try:
        yield
    finally:
        renewing.cancel()
        await asyncio.wait([renewing])
        if not await write(has_ended=True):
            warn("the cluster was not told that this run has ended, so `quorumquake keys` needs --abandoned for it")
