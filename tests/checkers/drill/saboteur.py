"""A feature that spoils the commits to some keys, at known times after a fault has begun. Reads are served."""

import asyncio
import contextlib

from quorumquake.cluster.api.layer import Layer
from quorumquake.harness.feature import Feature
from quorumquake.harness.features.catalogue import FEATURES


class _Store(Layer):
    def __init__(self, inner, feature):
        super().__init__(inner)
        self.feature = feature

    async def begin(self, *modes, **named):
        return _Txn(await self.inner.begin(*modes, **named), self)


class _Txn(Layer):
    def __init__(self, inner, store):
        super().__init__(inner)
        self._store = store
        self._keys = []

    async def put(self, key, value):
        self._keys.append(key)
        await self.inner.put(key, value)

    async def commit(self):
        feature = self._store.feature
        if any(key < feature.run.workload.split_keys()[0] for key in self._keys):
            await feature.wait()
        if feature.is_within(feature.drops):
            await self.inner.rollback()
            return await self._store.current_timestamp()
        return await self.inner.commit()


class Saboteur(Feature):
    start = began = None
    blocks = drops = (0, 0)

    def join(self):
        return True

    def observe(self, op):
        if op.f == self.start and self.began is None:
            self.began = asyncio.get_running_loop().time()

    def is_within(self, period):
        return self.began is not None and period[0] <= asyncio.get_running_loop().time() - self.began < period[1]

    async def wait(self):
        if self.is_within(self.blocks):
            await asyncio.sleep(self.began + self.blocks[1] - asyncio.get_running_loop().time())

    def wrap_store(self, store, context):
        return _Store(store, self)


@contextlib.contextmanager
def sabotage(start, *, blocks, drops=(0, 0)):
    """Let runs have the saboteur. Its periods are in seconds from the operation ``start`` of the nemesis.

    In ``blocks``, commits to the first region wait. In ``drops``, all are acknowledged and write nothing.
    """
    Saboteur.start, Saboteur.blocks, Saboteur.drops = start, blocks, drops
    FEATURES.insert(-1, Saboteur)
    try:
        yield
    finally:
        FEATURES.remove(Saboteur)
