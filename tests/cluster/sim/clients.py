"""What clients do in most tests of a cluster."""

from quorumquake.cluster.api.store import reads_latest


async def write(store, pairs, mode="optimistic"):
    txn = await store.begin(mode)
    for key, value in pairs.items():
        await txn.put(key, value)
    return await txn.commit()


async def in_latest(store, body):
    if reads_latest(store):
        return await store.read_latest(body)
    return await body(await store.snapshot(await store.current_timestamp()))


async def read_now(store, keys):
    return await in_latest(store, lambda snapshot: snapshot.batch_get(keys))


async def later(cluster, delay_ns):
    await cluster.clock.sleep_until(cluster.clock.now() + delay_ns)
