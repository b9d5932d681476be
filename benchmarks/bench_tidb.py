"""Transfers a second through TiDB: by the harness, and by a bare loop over the driver.

    quorumquake cluster up --name bench --tidb 2
    python benchmarks/bench_tidb.py SECONDS docker:bench

Twelve clients on all servers lock two of 200 accounts in four regions, update them, and commit in two phases. The bare
loop prepares its statements, asks for no timestamp, and decodes and records nothing.
"""

import asyncio
import itertools
import random
import secrets
import sys
import time

import side_by_side
import uvloop
from side_by_side import PROCESSES, SLICE_S, WARM_UP_S

from quorumquake.cluster.sql.connection import SqlError
from quorumquake.cluster.sql.dialects import TABLE, Tidb
from quorumquake.cluster.sql.mysql import MysqlConnection
from quorumquake.cluster.tidb import table
from quorumquake.cluster.tidb.store import connect
from quorumquake.harness.run.clusters import make_cluster
from quorumquake.harness.run.plan import make_spec

GOAL = 0.8
ACCOUNTS = 200
PREFIX = f"qq/bare/{secrets.token_hex(6)}/"
KEYS = [f"{PREFIX}{number:08}".encode() for number in range(ACCOUNTS)]
UPDATE = f"UPDATE {TABLE} SET v = %s WHERE k = %s"
MODES = "SET tidb_enable_async_commit = OFF, tidb_enable_1pc = OFF, tidb_pessimistic_txn_fair_locking = OFF"


async def transfer(connection: MysqlConnection) -> bool:
    keys = sorted(random.sample(KEYS, 2))
    try:
        await connection.execute("BEGIN PESSIMISTIC")
        for key in keys:
            await connection.fetch(Tidb.get_for_update, key)
        for key in keys:
            await connection.fetch(UPDATE, random.randbytes(68).hex().encode(), key)
        await connection.execute("COMMIT")
    except SqlError:
        await connection.execute("ROLLBACK")
        return False
    return True


async def bare_loop(url: str) -> None:
    servers = await table.find_servers(make_cluster(make_spec("bank", cluster=url, nemesis="none")))
    connections = [await connect(*each) for each in itertools.islice(itertools.cycle(servers.items()), PROCESSES)]
    first = connections[0]
    await first.fetch(f"INSERT INTO {TABLE} VALUES {', '.join(['(%s, 0)'] * ACCOUNTS)}", *KEYS)
    await first.fetch(f"SPLIT TABLE {TABLE} BY (%s), (%s), (%s)", *KEYS[:: ACCOUNTS // 4][1:])
    for connection in connections:
        await connection.execute(MODES)
        connection.prepares = True
    print("begun", flush=True)
    start = time.monotonic() + WARM_UP_S
    outcomes: list[bool] = []

    async def work(connection: MysqlConnection) -> None:
        while (now := time.monotonic()) < start + SLICE_S:
            ok = await transfer(connection)
            if now >= start:
                outcomes.append(ok)
        await connection.close()

    await asyncio.gather(*map(work, connections))
    print(sum(outcomes) / SLICE_S, len(outcomes) / SLICE_S)


def harness(url: str, folder: str) -> None:
    of_bank = {"read_share": 0, "accounts": ACCOUNTS, "total": ACCOUNTS * 1000}
    side_by_side.harness(url, folder, "bank", of_bank, client="client-go", locks="pessimistic")


CANDIDATES = {"harness": harness, "loop": lambda url, _: uvloop.run(bare_loop(url))}  # the harness creates the table

if __name__ == "__main__":
    if len(sys.argv) < 3:
        print("skipped: it needs SECONDS and a kept cluster with TiDB, as docker:NAME")
    else:
        sys.exit(side_by_side.run_benchmark(__file__, CANDIDATES, "loop", GOAL))
