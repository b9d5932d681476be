"""Saboteurs: wrappers that make the store of any workload lie, whatever the simulated cluster below it does.

A workload that never touches a key, such as ``tso``, has only timestamps as its state. The saboteurs then aim at these.
"""

import asyncio

from quorumquake.cluster.api import LOGICAL_BITS
from quorumquake.cluster.api.errors import UnavailableBeforeCommit, WriteConflict
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.core.op import NEMESIS
from quorumquake.harness.core.time import SECOND

ONE_SECOND = 1000 << LOGICAL_BITS  # in timestamps


class Saboteur(Watcher):
    """The base, which changes nothing. All clients of a run share one.

    Attributes:
        strikes: how often it has changed what a client got, or what the store holds.
        is_active: the first second of the run has passed.
        is_final: the final phase has begun.
        has_data: a transaction has begun.
        written: all keys that were written.
    """

    def __init__(self):
        self.strikes = self.turns = 0
        self.is_active = self.is_final = self.has_data = False
        self.written = {}

    def observe(self, op):
        self.is_active |= op.time >= SECOND
        self.is_final |= op.process != NEMESIS and op.is_final

    async def prepare(self, store):
        """Called before each transaction, snapshot and timestamp."""

    async def timestamp(self, store):
        return await store.current_timestamp()

    async def read(self, read, source, store, ts):
        """Return the pairs that ``read(source)`` finds. ``ts`` is None if the read locks, or sees an own write."""
        return await read(source)

    async def commit(self, txn, keys):
        """Commit a transaction that has written these keys."""
        return await txn.commit()

    async def commit_without(self, txn, keys):
        for key in keys:
            txn._writes[key] = txn._mutation("lock", key)  # the commit still has its conflicts and its timestamp
        commit_ts = await txn.commit()
        self.strikes += bool(keys)
        return commit_ts

    def takes_turn(self):
        """Say yes each third time. More often would leave the workloads that retry without any success."""
        self.turns += self.is_active
        return self.turns % 3 == 1

    def falsify(self, right, wrong):
        self.strikes += right != wrong
        return wrong


class DropsWrites(Saboteur):
    """Acknowledges every third commit, and drops its writes."""

    async def commit(self, txn, keys):
        return await self.commit_without(txn, keys if self.takes_turn() else [])


class LosesLastSecond(Saboteur):
    """Returns once to the state of a second ago. That state is consistent, and only the final phase can see it."""

    def __init__(self):
        super().__init__()
        self._lock = asyncio.Lock()
        self._last_commit_ts = 0
        self._has_lost = False

    async def commit(self, txn, keys):
        commit_ts = await txn.commit()
        self._last_commit_ts = max(self._last_commit_ts, commit_ts)
        return commit_ts

    async def prepare(self, store):
        async with self._lock:
            if self.is_final and self.written and not self._has_lost:
                self._has_lost = True
                await self._restore(store, list(self.written))

    async def _restore(self, store, keys):
        old = await (await store.snapshot(self._last_commit_ts - ONE_SECOND)).batch_get(keys)
        txn = await store.begin("optimistic")
        new = await txn.batch_get(keys)
        for key in keys:
            if old.get(key) != new.get(key):
                await (txn.put(key, old[key]) if key in old else txn.delete(key))
        await txn.commit()
        self.strikes += old != new

    async def timestamp(self, store):
        ts = await store.current_timestamp()
        return self.falsify(ts, ts - ONE_SECOND) if self.is_final and not self.has_data else ts


class AppliesAPart(Saboteur):
    """Drops one write of every third transaction that has several: the first one, then the second, and so on."""

    async def commit(self, txn, keys):
        strikes = len(keys) > 1 and self.takes_turn()
        return await self.commit_without(txn, [keys[self.turns // 3 % len(keys)]] if strikes else [])


class DeniesCommits(Saboteur):
    """Reports every third commit as failed."""

    async def commit(self, txn, keys):
        commit_ts = await txn.commit()
        if self.takes_turn():
            self.strikes += 1
            raise WriteConflict
        return commit_ts


class AnswersFromThePast(Saboteur):
    """Answers reads without a lock from the state of a second before their timestamp."""

    async def read(self, read, source, store, ts):
        right = await read(source)
        if not self.is_active or ts is None:
            return right
        return self.falsify(right, await read(await store.snapshot(ts - ONE_SECOND)) or right)

    async def timestamp(self, store):
        ts = await store.current_timestamp()
        return self.falsify(ts, ts - ONE_SECOND) if self.is_active and not self.has_data else ts


class AnswersAbsent(Saboteur):
    """Finds no key."""

    async def read(self, read, source, store, ts):
        right = await read(source)
        return self.falsify(right, {}) if self.is_active else right


class FailsFinalReads(Saboteur):
    """Fails every read after the main phase."""

    async def _fail(self):
        self.strikes += 1
        raise UnavailableBeforeCommit

    async def read(self, read, source, store, ts):
        return await (self._fail() if self.is_final else read(source))

    async def timestamp(self, store):
        return await (self._fail() if self.is_final and not self.has_data else store.current_timestamp())


class Wrapper:
    def __init__(self, inner, saboteur):
        self._inner = inner
        self._saboteur = saboteur

    def __getattr__(self, name):
        return getattr(self._inner, name)


class SabotagedStore(Wrapper):
    async def begin(self, *modes, **named):
        self._saboteur.has_data = True
        await self._saboteur.prepare(self._inner)
        txn = await self._inner.begin(*modes, **named)
        return SabotagedTxn(txn, self._saboteur, self._inner, txn.start_ts)

    async def snapshot(self, ts, read_from="leader"):
        await self._saboteur.prepare(self._inner)
        return SabotagedSnapshot(await self._inner.snapshot(ts, read_from), self._saboteur, self._inner, ts)

    async def current_timestamp(self):
        await self._saboteur.prepare(self._inner)
        return await self._saboteur.timestamp(self._inner)


class SabotagedSnapshot(Wrapper):
    def __init__(self, inner, saboteur, store, ts):
        super().__init__(inner, saboteur)
        self._store = store
        self._ts = ts
        self._written = {}

    async def _read(self, read, *, is_plain=True):
        return await self._saboteur.read(read, self._inner, self._store, self._ts if is_plain else None)

    async def _read_one(self, method, key, *, is_plain):
        async def read(source):
            value = await getattr(source, method)(key)
            return {} if value is None else {key: value}

        return (await self._read(read, is_plain=is_plain)).get(key)

    async def get(self, key):
        if key in self._written:  # the client library answers it
            return await self._inner.get(key)
        return await self._read_one("get", key, is_plain=True)

    async def batch_get(self, keys):
        return await self._read(lambda source: source.batch_get(keys), is_plain=not self._written)

    async def scan(self, start, end, limit):
        async def read(source):
            return dict(await source.scan(start, end, limit))

        return list((await self._read(read, is_plain=not self._written)).items())

    async def scan_reverse(self, start, end, limit):
        async def read(source):
            return dict(await source.scan_reverse(start, end, limit))

        return list((await self._read(read, is_plain=not self._written)).items())


class SabotagedTxn(SabotagedSnapshot):
    async def get_for_update(self, key):
        return await self._read_one("get_for_update", key, is_plain=False)

    async def put(self, key, value):
        await self._inner.put(key, value)
        self._written[key] = None

    async def insert(self, key, value):
        await self._inner.insert(key, value)
        self._written[key] = None

    async def delete(self, key):
        await self._inner.delete(key)
        self._written[key] = None

    async def commit(self):
        if not self._written:
            return await self._inner.commit()
        self._saboteur.written |= self._written
        return await self._saboteur.commit(self._inner, list(self._written))
