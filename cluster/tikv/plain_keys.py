"""Scans, writes and deletes keys for the harness's own use, by transactions or by RawKV. Each call is repeated."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Final

from quorumquake.cluster.api import Store
from quorumquake.cluster.api.errors import StoreError
from quorumquake.cluster.api.raw import is_raw
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients import library
from quorumquake.cluster.tikv.clients.client_go.store import GoStore, GoStores
from quorumquake.harness.system.aio import retry

PAGE: Final = 256  # keys in one call
_RETRY_S: Final = 30.0  # a lock lives for up to 20 s


class PlainKeys:
    """The keys of one client. All methods raise StoreError."""

    def __init__(self, store: Store) -> None:
        self.store = store

    async def page(self, start: bytes, end: bytes) -> Sequence[tuple[bytes, bytes | None]]:
        """Return the first keys of ``start <= key < end`` with their values."""
        store = self.store

        async def scan() -> Sequence[tuple[bytes, bytes | None]]:
            if is_raw(store):
                return (await store.raw("scan", [(start, None), (end, None)], PAGE)).pairs
            return await (await self.store.snapshot(await self.store.current_timestamp())).scan(start, end, PAGE)

        return await _repeated(scan)

    async def pages(self, start: bytes, end: bytes) -> AsyncIterator[Sequence[tuple[bytes, bytes | None]]]:
        """Yield all keys of ``start <= key < end`` with their values."""
        while page := await self.page(start, end):
            yield page
            start = page[-1][0] + b"\0"

    async def put(self, key: bytes, value: bytes) -> None:
        """Write a key."""
        await _repeated(lambda: self._write("put", [(key, value)]))

    async def delete(self, keys: Sequence[bytes]) -> None:
        """Delete up to ``PAGE`` keys."""
        await _repeated(lambda: self._write("batch-delete", [(key, None) for key in keys]))

    async def resolve_locks(self, start: bytes, end: bytes) -> None:
        """Resolve the locks of a range that no client uses, also those that no read meets. That needs client-go."""
        store = self.store
        if isinstance(store, GoStore) and not is_raw(self.store):
            await _repeated(lambda: store.resolve_locks(start, end))

    async def _write(self, raw_call: str, pairs: Sequence[tuple[bytes, bytes | None]]) -> None:
        store = self.store
        if is_raw(store):
            await store.raw(raw_call, pairs)
            return
        txn = await self.store.begin("optimistic")
        for key, value in pairs:
            await (txn.delete(key) if value is None else txn.put(key, value))
        await txn.commit()


async def _repeated[T](call: Callable[[], Awaitable[T]]) -> T:
    return await retry(call, StoreError, _RETRY_S, 1.0)


@contextlib.asynccontextmanager
async def plain_keys(client: str, addresses: Sequence[str], access: Access) -> AsyncIterator[PlainKeys]:
    """Yield the keys of a new client: of tikv-client if ``client`` names it, and otherwise of client-go."""
    async with contextlib.AsyncExitStack() as stack:
        if client == library.DEFAULT:
            store = library.store_opener(client, addresses, access=access)()
        else:
            stores = await asyncio.to_thread(GoStores, addresses, access=access)  # it may build the program
            stack.push_async_callback(stores.close)
            store = stores.open()
        stack.push_async_callback(store.close)
        yield PlainKeys(store)
