"""How transactions lock, commit and read: what is drawn for them, and what the history says of it."""

import asyncio
import itertools

from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.harness.core.interfaces import Context
from quorumquake.harness.core.op import INVOKE, OK, STALE_READ, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.workloads.append import Append
from quorumquake.workloads.parts.base import TxnWorkload
from quorumquake.workloads.parts.modes import Modes
from quorumquake.workloads.set import Set

ALL = Modes(
    ("optimistic", "pessimistic"),
    ("two-phase", "async", "one-phase"),
    ("leader", "follower", "stale"),
    staleness_ms=5000,
)


def operations(modes, timestamps=(), count=400):
    """Return operations of ``append`` after some with these start timestamps have completed."""
    workload = Append({"keys": 4, "length": 2, "read_share": 50}, "t")
    workload.modes = modes
    generator = workload.generator()
    for ts in timestamps:
        generator.update(Op(0, 0, 0, OK, "read", ext={"start_ts": ts}))
    context = Context(0, (0,), {0: 0}, Streams(1))
    return [generator.next(context) for _ in range(count)]


def test_the_usual_modes_leave_no_trace():
    assert all(op.ext is None for op in operations(Modes()))


def test_each_transaction_draws_its_own_modes():
    seconds = 1000 << 18
    drawn = operations(ALL, [7 * seconds, 13 * seconds])
    writes = {tuple((op.ext or {}).items()) for op in drawn if op.f == "txn"}
    assert len(writes) == 2 * 3 * 2  # stale snapshots are only for reads
    reads = {(op.f, (op.ext or {}).get("read_from")) for op in drawn if op.f != "txn"}
    assert reads == {("read", None), ("read", "follower"), (STALE_READ, "stale")}


def test_stale_reads_wait_until_they_cannot_miss_the_set_up():
    """Timestamps count, not the time of the run: the TSO may stand still."""
    seconds = 1000 << 18
    for timestamps in ([], [7 * seconds], [7 * seconds, 12 * seconds]):
        assert {op.f for op in operations(ALL, timestamps)} == {"txn", "read"}


def test_workloads_that_rarely_read_ask_all_kinds_of_replicas_soon():
    """Otherwise a run could end without the reads that it was asked for."""
    workload = Set({"read_share": 1}, "t")
    workload.modes = ALL
    generator, streams = workload.generator(), Streams(1)
    wanted = set(ALL.read_from)
    drawn = dict.fromkeys(wanted, 0)
    for second in range(60):
        for _ in range(5):
            op = generator.next(Context(second, (0,), {0: 0}, streams))
            read_from = (op.ext or {}).get("read_from", "leader")
            drawn[read_from] += op.f != "add"
            sources = [["kv1", read_from]] if op.f != "add" else []
            generator.update(op.replace(type=OK, ext={"start_ts": (second * 1000) << 18, "read_sources": sources}))
    assert all(drawn.values())
    assert sum(drawn.values()) < 30  # reads return the whole set, so they remain rare


class Sums(TxnWorkload):
    """Write the number of all keys."""

    name = "sums"
    claim = "serializable"

    async def count(self, txn, key):
        found = len(await txn.scan())
        await txn.put(key, found)
        return found


def on_a_cluster(workload, main):
    cluster = SimCluster(Streams(1))

    async def whole():
        await cluster.start(workload.split_keys())
        numbers = itertools.count()

        async def do(f, value, **modes):
            process = next(numbers)
            client = workload.client(cluster.store(f"client-{process}"))
            return await client.invoke(Op(0, 0, process, INVOKE, f, value, ext=modes or None))

        return await main(do)

    return cluster.run(whole())


def test_a_pessimistic_transaction_reads_what_it_has_locked():
    async def main(do):
        first = await do("txn", [["append", 1, 7], ["r", 2, None]], locks="pessimistic")
        second = await do("txn", [["r", 1, None], ["append", 1, 8], ["r", 1, None]], locks="pessimistic")
        return first, second

    first, second = on_a_cluster(Append({"keys": 4, "length": 2, "read_share": 50}, "t"), main)
    assert first.ext["for_update_ts"] > first.ext["start_ts"]
    assert first.ext["for_update_ts"] < first.ext["commit_ts"]
    assert first.ext["reads"] == [(1, None), (2, None)]
    assert second.value == [["r", 1, [7]], ["append", 1, 8], ["r", 1, [7, 8]]]
    assert second.ext["reads"] == [(1, first.ext["writer"])]


def test_a_stale_read_of_all_keys_takes_their_values_from_the_replicas():
    async def main(do):
        for element in range(5):
            await do("add", element)
        reads = []
        for _ in range(20):
            await asyncio.sleep(1)
            reads.append(await do(STALE_READ, None, read_from="stale", staleness_ms=500))
        return reads

    reads = on_a_cluster(Set({"read_share": 1}, "t"), main)
    assert all(sorted(op.value) == list(range(5)) for op in reads)
    assert all(op.ext["scanned"] and len(op.ext["reads"]) == 5 for op in reads)
    assert all("stale" in {served_as for _, served_as in op.ext["read_sources"]} for op in reads[3:])


def test_a_pessimistic_transaction_that_scans_begins_again_as_an_optimistic_one():
    async def main(do):
        return [await do("count", key, locks="pessimistic") for key in range(3)]

    done = on_a_cluster(Sums({}, "t"), main)
    assert [op.value for op in done] == [0, 1, 2]
    assert all("for_update_ts" not in op.ext for op in done)
