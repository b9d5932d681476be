"""Reads the table in many ways at one snapshot."""

import asyncio
import contextlib
from typing import Final

from quorumquake.cluster.sql.connection import SqlError
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.records.schema.entries import TABLE_SCAN, Read, Row, index_way
from quorumquake.harness.records.schema.shape import Index, parts
from quorumquake.harness.schema.draws import further_columns
from quorumquake.harness.schema.session import Session, condition
from quorumquake.harness.schema.stage import COLUMNS, Stage, locate, way_of

_NOT_THERE: Final = (1054, 1176)  # a column or an index that is not public in the schema of the transaction
_REST_S: Final = 0.1
_ROWS_PER_S: Final = 1000  # a larger table gets longer rests
_LOOKUPS: Final = 3


async def keep_auditing(stage: Stage, name: str, home: int, *, is_late: bool = False) -> None:
    """Audit until the load ends. A late auditor waits between BEGIN and its first read."""
    draw = stage.streams(name)
    session = stage.session(name, home, prepares=draw.chance(2, 3))
    while not stage.is_over:
        with contextlib.suppress(SqlError):
            if is_late:
                await stage.wait(lambda since: since["step"] + since["change"] > 0, most_s=1)
            async with session.transaction(draw.choice(("OPTIMISTIC", "PESSIMISTIC"))):
                if is_late:
                    await stage.linger(draw)
                await audit(stage, session, draw)
                stage.note("late audit" if is_late else "audit")
        await asyncio.sleep(stage.pause_s + _REST_S + stage.setting.size / _ROWS_PER_S)


async def audit(stage: Stage, session: Session, draw: Stream, *, is_settled: bool = False) -> None:
    """In an open transaction, scan the table, and read it through its indexes and by some keys. Raises SqlError.

    A settled audit takes every way; another one draws.
    """
    table, known = stage.table, {**stage.shape, **{name: part for name, part in stage.pending.items() if part}}
    await session.run(f"SELECT {COLUMNS} FROM {table} USE INDEX ()", Read(TABLE_SCAN, is_settled=is_settled))
    reads = [(Read(f"the column {name}", ("ver", name)), "USE INDEX ()") for name in further_columns([*known])]
    for name, index in parts(known, Index).items():
        ways = () if index.is_clustered else (index.columns, Row._fields)  # the index alone, and with its rows
        if ways and not is_settled:
            ways = (draw.choice(ways),)
        reads += [(Read(index_way(name), columns), f"FORCE INDEX (`{name}`)") for columns in ways]
    for read, hint in reads:
        try:
            await session.run(f"SELECT {', '.join(read.columns)} FROM {table} {hint}", read)
        except SqlError as error:
            if error.code not in _NOT_THERE:
                raise
    for _ in range(_LOOKUPS):
        where = locate(draw, stage.aim(draw, draw.choice((1, 1, 3))))
        sql, arguments = condition(where)
        await session.run(f"SELECT {COLUMNS} FROM {table} WHERE {sql}", Read(way_of(where), where=where), *arguments)
