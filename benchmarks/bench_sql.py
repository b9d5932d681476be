"""Throughput and CPU time of each operation on an SQL database: by the harness, and by a bare loop over the driver.

    python benchmarks/bench_sql.py [URL ...]

By default it starts PostgreSQL and MariaDB, as the tests do. Twelve clients work at read committed, with locks. The
bare loop sends the same statements with values of the same size, but decodes and records nothing.
"""

import asyncio
import contextlib
import random
import secrets
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import side_by_side
import uvloop
from side_by_side import PROCESSES, SLICE_S, WARM_UP_S

from quorumquake.cluster.sql.cluster import identify
from quorumquake.cluster.sql.connection import SqlConnection, SqlError
from quorumquake.cluster.sql.dialects import Begin, SqlDialect
from quorumquake.cluster.sql.store import connect, dialect_of
from quorumquake.harness.config.database_url import take_password
from quorumquake.harness.core.rng import Streams
from quorumquake.workloads.append import Append
from quorumquake.workloads.parts.registry import workload_options

LEVEL = "read-committed"
OPERATIONS = {"transfer": ("bank", 0), "read": ("bank", 100), "append": ("append", 0)}  # with the share of reads
PREFIX = f"qq/bare/{secrets.token_hex(6)}/".encode()
ACCOUNTS = [PREFIX + b"%08d" % number for number in range(16)]  # half of them exist at the start, as in the bank
LISTS, DRAW = Append(workload_options("append", {}), "bare"), Streams(1)("bare")


def statements(operation: str, sql: SqlDialect) -> Iterator[tuple[Any, ...]]:
    if operation == "read":
        scans = random.random() < 0.25
        yield (sql.scan, PREFIX, PREFIX + b"\xff", 17) if scans else (sql.batch_get(16), *ACCOUNTS)
        return
    if operation == "append":
        steps = [(f, PREFIX + b"list %d" % key) for f, key, _ in LISTS.next_write(DRAW)[1]]
    else:
        steps = [("put", key) for key in (ACCOUNTS[:8] if operation == "setup" else random.sample(ACCOUNTS[:12], 2))]
    for key in sorted({key for _, key in steps}):
        yield sql.ensure_row, key
        yield sql.get_for_update, key
    written = set()
    for f, key in steps:
        if f != "r":
            value = random.randbytes(68 if f == "put" else 7).hex().encode()
            yield getattr(sql, f), key, value, value
            written.add(key)
        elif key in written:
            yield sql.get, key


async def transact(connection: SqlConnection, operation: str, sql: SqlDialect) -> bool:
    try:
        await sql.begin(connection, Begin(LEVEL))
        for statement in statements(operation, sql):
            await connection.fetch(*statement)
        await connection.execute("COMMIT")
    except SqlError:
        await connection.execute("ROLLBACK")
        return False
    return True


async def bare(url: str, operation: str, sql: SqlDialect) -> None:
    connections = [await connect(url) for _ in range(PROCESSES)]
    await asyncio.gather(*map(sql.prepare, connections))
    await transact(connections[0], "setup", sql)
    print("begun", flush=True)
    start = time.monotonic() + WARM_UP_S
    outcomes: list[bool] = []

    async def work(connection: SqlConnection) -> None:
        while (now := time.monotonic()) < start + SLICE_S:
            ok = await transact(connection, operation, sql)
            if now >= start:
                outcomes.append(ok)
        await connection.close()

    await asyncio.gather(*map(work, connections))
    print(sum(outcomes) / SLICE_S, len(outcomes) / SLICE_S)


def run_slice(name: str, url: str, folder: str) -> None:
    candidate, operation = name.removeprefix("--").split("-")
    if candidate == "bare":
        uvloop.run(bare(url, operation, dialect_of(identify(url)[0])(LEVEL)))
    else:
        workload, reads = OPERATIONS[operation]
        side_by_side.harness(url, folder, workload, {"read_share": reads}, isolation=LEVEL, steady=True)


def compare(url: str, folder: str) -> None:
    print(f"{identify(url)[0]:<18} {'ok/s':>7} {'all/s':>7}   CPU µs for each: {'clients':>7} {'server':>7}")
    for operation in OPERATIONS:
        for candidate in ("harness", "bare"):  # the harness creates the table
            s = side_by_side.measure(__file__, url, folder, f"{candidate}-{operation}")
            clients, server = (spent / s.all * 1e6 for spent in (s.harness + s.clients, s.servers))
            print(f"{operation:<9} {candidate:<8} {s.ok:7.0f} {s.all:7.0f} {clients:26.0f} {server:7.0f}", flush=True)


def main(urls: list[str]) -> None:
    sys.path.append(str(Path(__file__).parents[1]))
    from tests.support.sql.servers import SERVERS  # noqa: PLC0415 (not a part of the package)

    with contextlib.ExitStack() as stack:
        try:
            urls = urls or [stack.enter_context(server(on_disk=True)).url for server in SERVERS.values()]
        except FileNotFoundError as error:
            print(f"skipped: {error}")
        for url in urls:
            compare(take_password(url), stack.enter_context(tempfile.TemporaryDirectory()))


if __name__ == "__main__":
    if sys.argv[1:] and sys.argv[1].startswith("--"):
        run_slice(*sys.argv[1:])
    else:
        main(sys.argv[1:])
