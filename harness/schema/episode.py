"""Plays one episode: a new table, a few changes under load, and a last audit."""

import asyncio
import contextlib
import itertools
from collections.abc import Sequence
from typing import Final

from quorumquake.cluster.sql.connection import SqlError
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.schema.entries import NOT_CREATED, SCHEMA, STALL_NS, End, Read, Row, Start, Verify
from quorumquake.harness.schema.auditor import keep_auditing
from quorumquake.harness.schema.changer import Changer, Surroundings, create_table, show_table, until_done
from quorumquake.harness.schema.draws import PLACES, draw_setting
from quorumquake.harness.schema.session import RETRY_S, Servers
from quorumquake.harness.schema.stage import COLUMNS, Stage
from quorumquake.harness.schema.writer import Writer, load

_BALANCE: Final = 100
_LATE_AUDITORS: Final = 2
_CALM_S: Final = 1.5  # the longest load before the first change, and after each
_CALM_COMMITS: Final = 8
_PATIENCE_NS: Final = STALL_NS + 90 * SECOND  # the load ends within the margin
_ATTEMPTS: Final = 3  # of the last audit, once the cluster has had this time since the last fault
_SETTLE_NS: Final = 60 * SECOND


async def play(
    servers: Servers, around: Surroundings, seed: int, number: int, *, groups: Sequence[str], table: str
) -> bool:
    """Play and record an episode on a new table of this name. Return False if the cluster makes no more progress."""
    streams = Streams(seed).below(SCHEMA, number)
    stage = Stage(servers, streams, draw_setting(streams("table"), groups, table), table)
    servers.record(Start(number, servers.clock.now(), stage.setting.size * _BALANCE))
    why = "the run was stopped"
    acts = asyncio.create_task(_act(stage, around))
    try:
        if await _makes_progress(stage, around, acts):
            why = acts.result()
            return True
        why = f"it made no progress for {_PATIENCE_NS // SECOND} s without a fault"
        return False
    finally:
        acts.cancel()
        await asyncio.wait([acts])
        stage.close()
        servers.record(End(servers.clock.now(), why))


async def _makes_progress(stage: Stage, around: Surroundings, acts: asyncio.Task[str]) -> bool:
    """Wait for the end of the episode. Return False if, without a fault, no change has ended for too long."""
    clock = stage.servers.clock
    changes, since = 0, clock.now()
    while not (await asyncio.wait([acts], timeout=1))[0]:
        if changes != stage.events["change"]:
            changes, since = stage.events["change"], clock.now()
        if clock.now() - max(since, around.last_fault()) > _PATIENCE_NS:
            return False
    return True


async def _act(stage: Stage, around: Surroundings) -> str:
    """Return why the episode is incomplete; empty if it is complete."""
    changer, draw = Changer(stage, around), stage.streams("rows")
    serials = itertools.islice(stage.serial, stage.setting.size)
    # Explicit IDs may collide with generated ones, so they are negative.
    rows = [Row(-serial, serial, draw.below(PLACES), _BALANCE, serial) for serial in serials]
    try:
        await create_table(stage, changer.session)
        await load(changer.session, stage.table, rows)
    except SqlError as error:
        await asyncio.sleep(RETRY_S)
        return f"{NOT_CREATED}: {error}"
    stage.rows, stage.may_replace = {row.id: row for row in rows}, around.may_replace()
    async with asyncio.TaskGroup() as tasks:
        for at in range(stage.setting.writers):
            tasks.create_task(Writer(stage, f"writer-{at + 1}", at).run())
        tasks.create_task(Writer(stage, "late-writer", 0, is_late=True).run())
        for at in range(min(len(stage.servers.connectors), 2)):
            tasks.create_task(keep_auditing(stage, f"auditor-{at + 1}", at))
        for at in range(_LATE_AUDITORS):
            tasks.create_task(keep_auditing(stage, f"late-auditor-{at + 1}", at, is_late=True))
        await _change(stage, around, changer)
        stage.end_load()
    return await _last_audit(stage, around, changer)


async def _change(stage: Stage, around: Surroundings, changer: Changer) -> None:
    await stage.wait(lambda since: since["commit"] >= _CALM_COMMITS, _CALM_S)
    for at, group in enumerate(stage.setting.groups, start=1):
        if stage.is_over or stage.side or changer.is_unsure or around.is_over():
            return
        await changer.change(group)
        if at < len(stage.setting.groups):
            with contextlib.suppress(SqlError):
                await changer.audit()
        await stage.wait(lambda since: since["commit"] >= _CALM_COMMITS, _CALM_S)


async def _last_audit(stage: Stage, around: Surroundings, changer: Changer) -> str:
    """Read all rows in every way, and let TiDB check the table. Errors during faults do not count."""
    clock, session = stage.servers.clock, changer.session
    failures = 0
    while True:
        began = clock.now()
        await until_done(lambda: show_table(stage, session))
        try:
            await changer.audit()
            if stage.side:
                both = (f"SELECT {COLUMNS} FROM {table} USE INDEX ()" for table in (stage.table, stage.side))
                async with session.transaction():
                    await session.run(" UNION ALL ".join(both), Read("a scan of both tables", with_side=True))
            await session.run(f"ADMIN CHECK TABLE {stage.table}", Verify())
        except SqlError as error:
            failures += began - around.last_fault() > _SETTLE_NS
            if failures >= _ATTEMPTS:
                return f"its last audit failed: {error}"
            await asyncio.sleep(RETRY_S)
        else:
            return ""
