"""Runs a test of the change feed on a simulated cluster."""

from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.harness.core.rng import Streams

PREFIX = b"p/"


def on_cluster(body):
    """Turn a coroutine function that takes a running cluster into a test."""

    def test():
        cluster = SimCluster(Streams(1), nodes=3)

        async def main():
            await cluster.start([PREFIX + b"m"])
            try:
                await body(cluster)
            finally:
                await cluster.stop()

        cluster.run(main())

    return test


async def write(store, *keys):
    txn = await store.begin("optimistic")
    for key in keys:
        await txn.put(key, b"1")
    return await txn.commit()
