"""CPU time for each transaction in a client process and in the driver of client-go. It needs Linux.

    python benchmarks/bench_driver.py pd://HOST:PORT [TRANSACTIONS]

Twelve clients each read two keys of their own, write them, and commit. The keys stay below qq/bench-driver/.
"""

import asyncio
import sys
import time
import uuid
from pathlib import Path

import uvloop

from quorumquake.cluster.tikv.clients.client_go.store import GoStore, GoStores
from quorumquake.cluster.tikv.pd.url import parse_pd_url

CLIENTS = 12


def cpu_s(pid: int) -> float:
    """Return the CPU time of all threads of a process."""
    return sum(int(each.read_text().split()[0]) for each in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


async def transact(store: GoStore, count: int) -> None:
    keys = [f"qq/bench-driver/{uuid.uuid4().hex}".encode() for _ in range(2)]
    for _ in range(count):
        txn = await store.begin("optimistic")
        for key in keys:
            await txn.put(key, b"%d" % (int(await txn.get(key) or 0) + 1))
        await txn.commit()


async def measure(url: str, total: int) -> None:
    stores = GoStores(parse_pd_url(url))
    clients = [stores.open() for _ in range(CLIENTS)]
    await asyncio.gather(*(transact(each, 10) for each in clients))  # connects
    pid, count = stores.process().pid, total // CLIENTS
    python, go = time.process_time(), cpu_s(pid)
    await asyncio.gather(*(transact(each, count) for each in clients))
    python, go = time.process_time() - python, cpu_s(pid) - go
    await stores.close()
    scale = 1e6 / (count * CLIENTS)
    print(f"CPU for each transaction: {python * scale:.0f} µs in Python, {go * scale:.0f} µs in Go")


if __name__ == "__main__":
    if len(sys.argv) > 1:
        uvloop.run(measure(sys.argv[1], int(sys.argv[2]) if len(sys.argv) > 2 else 6000))
    else:
        print("skipped: give the pd:// URL of a cluster")
