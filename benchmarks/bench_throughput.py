"""What the harness costs a cluster in throughput: the bank by it, and by bare loops, side by side.

    python benchmarks/bench_throughput.py [SECONDS [pd://HOST:PORT[,...]]]

SECONDS is for each of them, without starting, 120 by default; the cluster is the stand-in in Docker by default, with
three PD members and three stores. Goal: the harness keeps at least 95 % of the bare loop's throughput, with twelve
processes, no faults, no rate and no reading back.

A bare loop makes the same calls of tikv-client, in the same shares, on as many keys with values as long, with as many
connections in as many operating-system processes, without retries. It leaves out everything that tests: deadlines,
checked records, the generator, times, messages, the history. ``bare`` runs on the standard library's event loop, as
tikv-client's own examples do; ``uvloop`` is the same on the one that the harness's client processes use. Slices
alternate, since no machine is quiet for minutes. Clients, harness and six servers share the processors, so what the
harness spends the cluster does not get; but the harness and its clients let the servers go first (SCHED_BATCH), which
the bare loops do not.

The stand-in (tests/support/standin) says nothing about TiKV, and leaves the clients another share of the machine.
"""

import asyncio
import multiprocessing
import os
import random
import sys
import time
from collections.abc import Callable
from functools import partial
from typing import Any

import side_by_side
import uvloop
from side_by_side import PROCESSES, SLICE_S, WARM_UP_S, read_share, run_benchmark

from quorumquake.cluster.tikv.clients.client_py.remote import transaction_client
from quorumquake.harness.workers.pool import PER_WORKER

ACCOUNTS = 64
BYTES = 150  # of a record, as the bank's


def harness(url: str, folder: str) -> None:
    """Run the bank by the harness."""
    side_by_side.harness(url, folder, "bank", {"accounts": ACCOUNTS, "total": 100 * ACCOUNTS})


# The bare loop.


def bare(url: str, folder: str, run: Callable[[Any], Any] = asyncio.run) -> None:
    del folder
    context = multiprocessing.get_context("fork")
    workers = PROCESSES // PER_WORKER
    barrier, results = context.Barrier(workers + 1), context.SimpleQueue()
    prefix = f"qq/bare/{os.getpid()}/{time.time_ns()}/".encode()
    keys = [prefix + b"%04d" % number for number in range(ACCOUNTS)]
    address = url.removeprefix("pd://").split(",")
    work = partial(bare_worker, run=run)
    children = [
        context.Process(target=work, args=(address, keys, number, barrier, results)) for number in range(workers)
    ]
    for child in children:
        child.start()
    barrier.wait()
    print("begun", flush=True)
    counts = [results.get() for _ in children]
    for child in children:
        child.join()
    print(sum(ok for ok, _ in counts) / SLICE_S, sum(ok + failed for ok, failed in counts) / SLICE_S)


def bare_worker(
    addresses: list[str], keys: list[bytes], number: int, barrier: Any, results: Any, *, run: Callable[[Any], Any]
) -> None:
    results.put(run(bare_loops(addresses, keys, number, barrier)))
    os._exit(0)


async def bare_loops(addresses: list[str], keys: list[bytes], number: int, barrier: Any) -> tuple[int, int]:
    clients = [await transaction_client().connect(addresses, 2.0) for _ in range(PER_WORKER)]
    if number == 0:
        txn = await clients[0].begin(False)
        for key in keys:
            await txn.put(key, record_of(100))
        await txn.commit()
    barrier.wait()
    begin = time.monotonic() + WARM_UP_S
    workers = PROCESSES // PER_WORKER
    counts = [0, 0]
    await asyncio.gather(
        *(bare_loop(client, keys, number + at * workers, begin, counts) for at, client in enumerate(clients))
    )
    return counts[1], counts[0]


def record_of(balance: int) -> bytes:
    return (b"%d" % balance).ljust(BYTES)


async def bare_loop(client: Any, keys: list[bytes], number: int, begin: float, counts: list[int]) -> None:
    end = begin + SLICE_S
    remembered = [await client.current_timestamp()]
    reads = read_share(number)
    while (now := time.monotonic()) < end:
        try:
            if random.random() < reads:
                done = await bare_read(client, keys, remembered)
            else:
                done = await bare_transfer(client, keys, remembered)
        except Exception:  # noqa: BLE001 (a conflict)
            done = False
        if now >= begin:
            counts[done] += 1


async def bare_read(client: Any, keys: list[bytes], remembered: list[int]) -> bool:
    via = random.randrange(4)
    if via < 2:
        txn = await client.begin(False)
        try:
            await (txn.batch_get(keys) if via else txn.scan(keys[0], keys[-1] + b"\0", len(keys) + 1, True, False))
        finally:
            await txn.rollback()
    else:
        ts = await client.current_timestamp() if via == 2 else remembered[0]
        await (await client.snapshot(ts, False)).batch_get(keys)
    return True


async def bare_transfer(client: Any, keys: list[bytes], remembered: list[int]) -> bool:
    source, target = random.sample(keys, 2)
    pessimistic, amount = random.random() < 0.5, random.randint(1, 5)
    txn = await client.begin(pessimistic)
    try:
        read = txn.get_for_update if pessimistic else txn.get
        found = {key: int(await read(key)) for key in sorted((source, target))}
        if found[source] < amount:
            await txn.rollback()
            return False
        found[source] -= amount
        found[target] += amount
        for key in sorted(found):
            await txn.put(key, record_of(found[key]))
        remembered.append(await txn.commit())
    except Exception:
        await txn.rollback()
        raise
    del remembered[:-8]
    return True


if __name__ == "__main__":
    sys.exit(
        run_benchmark(__file__, {"bare": bare, "harness": harness, "uvloop": partial(bare, run=uvloop.run)}, "bare")
    )
