"""Random transactions in every mode under random faults, with all that clients learnt from them.

``History.mistakes`` compares this with the versions that the servers hold at the end: each read must have returned
exactly the versions of its timestamp, and each commit must be there completely, or not at all.
"""

import asyncio
from collections import Counter
from dataclasses import dataclass, field
from functools import partial

from quorumquake.cluster.api.errors import Aborted, StoreError, WriteConflict
from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import MILLISECOND, SECOND
from tests.cluster.sim import chaos

KEYS = tuple(chaos.key_of(number) for number in range(chaos.ACCOUNTS))
LOCKS = ("optimistic", "pessimistic")
COMMITS = ("two-phase", "async", "one-phase")


@dataclass
class Attempt:
    """A transaction that tried to commit."""

    value: bytes  # written to all its keys, and unique
    keys: tuple
    start_ts: int
    began: int  # when the client called ``commit``
    ended: int = 0
    commit_ts: int | None = None
    outcome: str = "unknown"


@dataclass
class History:
    attempts: list = field(default_factory=list)
    reads: list = field(default_factory=list)  # how, timestamp, key, value
    versions: dict = field(default_factory=dict)  # by key: (commit_ts, value), in order
    committed_by: Counter = field(default_factory=Counter)  # requested and actual mode
    served_as: Counter = field(default_factory=Counter)  # the same for reads
    errors: Counter = field(default_factory=Counter)

    def at(self, key, ts):
        return max(((at, value) for at, value in self.versions[key] if at <= ts), default=(0, None))[1]

    def mistakes(self):
        """Return a description of everything that a correct cluster never does."""
        found = [
            f"{how} at {ts} of {key}: {value}, not {self.at(key, ts)}"
            for how, ts, key, value in self.reads
            if value != self.at(key, ts)
        ]
        places = {}
        for key, versions in self.versions.items():
            for commit_ts, value in versions:
                places.setdefault(value, []).append((key, commit_ts))
        for attempt in self.attempts:
            found += _mistakes_of(attempt, places.get(attempt.value, []))
        return found + self._out_of_order()

    def _out_of_order(self):
        """Find commits that began after another one was acknowledged, and have an earlier timestamp."""
        found = []
        done = sorted((attempt for attempt in self.attempts if attempt.outcome == "ok"), key=lambda a: a.ended)
        newest, index = 0, 0
        for attempt in sorted(done, key=lambda a: a.began):
            while done[index].ended < attempt.began:
                newest = max(newest, done[index].commit_ts)
                index += 1
            if attempt.commit_ts < newest:  # equal timestamps become visible together
                found.append(f"{attempt} comes before {newest}")
        return found


def _mistakes_of(attempt, places):
    if attempt.outcome == "ok":
        expected = [(key, attempt.commit_ts) for key in sorted(attempt.keys)]
        return [] if sorted(places) == expected else [f"{attempt} is at {places}"]
    if attempt.outcome == "aborted":
        return [f"{attempt} is at {places}"] if places else []
    complete = {key for key, _ in places} == set(attempt.keys) and len({ts for _, ts in places}) == 1
    return [] if not places or complete else [f"{attempt} is at {places}"]


async def _write(history, clock, store, stream, value):
    locks, commit = stream.choice(LOCKS), stream.choice(COMMITS)
    read_from = stream.choice(("leader", "follower"))
    count = stream.choice((1, 1, 2, 3))
    first = stream.below(len(KEYS))
    near = stream.chance(1, 2)  # neighbours are often in one region
    keys = tuple(KEYS[(first + i) % len(KEYS)] for i in range(count)) if near else tuple(stream.sample(KEYS, count))
    txn = await store.begin(locks, commit, read_from)
    try:
        for key in keys:
            if locks == "pessimistic":
                found = await txn.get_for_update(key)
                history.reads.append(("get_for_update", txn.for_update_ts, key, found))
            else:
                history.reads.append((f"get from a {read_from}", txn.start_ts, key, await txn.get(key)))
            await txn.put(key, value)
        history.served_as.update((read_from, source.served_as) for source in txn.read_sources)
        attempt = Attempt(value, keys, txn.start_ts, clock.now())
        history.attempts.append(attempt)
        try:
            attempt.commit_ts = await txn.commit()
        except Aborted:
            attempt.outcome = "aborted"
            raise
        attempt.outcome = "ok"
        attempt.ended = clock.now()
        history.committed_by[commit, txn.committed_by] += 1
    finally:
        await txn.rollback()


async def _read(history, store, stream):
    ts = await store.current_timestamp()
    read_from = stream.choice(("leader", "follower", "stale"))
    if read_from == "stale" or stream.chance(1, 4):
        ts -= wire.compose_ts(stream.choice((0, 500, 1500, 3000)), 0)
    snapshot = await store.snapshot(ts, read_from)
    how = stream.below(3)
    if how == 0:
        key = stream.choice(KEYS)
        found, keys = {key: await snapshot.get(key)}, (key,)
    elif how == 1:
        keys = tuple(stream.sample(KEYS, 4))
        found = await snapshot.batch_get(keys)
    else:
        found, keys = dict(await snapshot.scan(b"acc/", b"acc0", 1000)), KEYS
    history.served_as.update((read_from, source.served_as) for source in snapshot.read_sources)
    history.reads += [(f"read from {read_from}", ts, key, found.get(key)) for key in keys]


async def _client(history, cluster, number, stream, end):
    clock, count = cluster.clock, 0
    store = cluster.store(f"client-{number}")
    while clock.now() < end:
        count += 1
        work = _read(history, store, stream) if stream.chance(2, 5) else None
        try:
            async with asyncio.timeout(10):
                await (work or _write(history, clock, store, stream, b"%d.%d" % (number, count)))
        except (StoreError, TimeoutError) as error:
            history.errors[type(error).__name__] += 1
            if not isinstance(error, WriteConflict) and stream.chance(
                1, 4
            ):  # a new client takes the place of a dead one
                await store.close()
                store = cluster.store(f"client-{number}")
        await clock.sleep_until(clock.now() + stream.below(30 * MILLISECOND))
    await store.close()


def _versions(cluster):
    """Return all committed versions of each key, as the region's leader holds them."""
    found = {}
    for key in KEYS:
        region, leader = cluster.faults.region(key), cluster.faults.region_leader(key)
        data = next(server for server in cluster._tikv if server.name == leader).peer(region.id).machine.data
        records = [record for record in data.write.get(key, ()) if record.kind == "put"]
        found[key] = [(record.commit_ts, data.default[key, record.start_ts]) for record in records]
    return found


async def _main(cluster, seed, **sizes):
    history = History()
    streams = Streams(seed).below("every-mode")
    await cluster.start(chaos.SPLIT_KEYS)
    await chaos.work_under_faults(cluster, streams, partial(_client, history, cluster), **sizes)
    store = cluster.store("last")
    snapshot = await store.snapshot(await store.current_timestamp())
    await snapshot.batch_get(KEYS)  # resolves all locks
    await cluster.clock.sleep_until(cluster.clock.now() + SECOND)
    history.versions = _versions(cluster)
    await store.close()
    await cluster.stop()
    return history


def run(seed, *, seconds=15, clients=8, faults=1, bugs=frozenset()):
    cluster = SimCluster(Streams(seed), 5, bugs)
    return cluster.run(_main(cluster, seed, seconds=seconds, clients=clients, faults=faults))
