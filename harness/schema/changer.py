"""Carries out the changes of an episode, and holds their jobs in each state until the load has met it."""

import asyncio
import contextlib
import itertools
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, Protocol

from quorumquake.cluster.sql.connection import SqlError
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.schema.entries import Change, Commit, Reunite, Row, Separate, Show
from quorumquake.harness.records.schema.shape import HOME, PARTITIONS, Database, Index, Partitions, parts
from quorumquake.harness.schema.auditor import audit
from quorumquake.harness.schema.draws import DATABASES, PLACES, Clause, Clauses
from quorumquake.harness.schema.jobs import Jobs
from quorumquake.harness.schema.session import RETRY_S, Session
from quorumquake.harness.schema.stage import COLUMNS, Stage
from quorumquake.harness.schema.writer import load

CANCEL: Final = "ADMIN CANCEL DDL JOBS"
_NO_TABLE: Final = 1146
_BACKFILLS: Final = ((1, 1), (1, 0), (0, 0))  # distributed ingest, ingest on the owner, transactions
SET_BACKFILL: Final = (
    "SET GLOBAL tidb_ddl_enable_fast_reorg = {}, GLOBAL tidb_enable_dist_task = {}, "
    "SESSION tidb_ddl_reorg_batch_size = 32, SESSION tidb_ddl_reorg_worker_cnt = 1"
)
_LOOK_S: Final = 0.06
_STEP_S: Final = 0.7  # the longest wait for a job that is busy, and not held
_HOLD_S: Final = 1.5  # the longest stay in one state
_AIM_S: Final = 3.0  # the longest wait there for a fault
_SUBMIT_S: Final = 2.0  # for a server to submit a job after it has lost its client
_COMMITS: Final = 4  # in each state
_STEPS: Final = 5  # a cancel or a fault follows one of the first steps
# Busy writers can starve a job. So as a change ages, nothing holds it, the load slows down, and then the load ends.
_SLOW_NS: Final = 12 * SECOND
_REST_NS: Final = 40 * SECOND
_SLOW_PAUSE_S: Final = 1.0


class Surroundings(Protocol):
    """The run around the episodes."""

    def may_replace(self) -> bool:
        """Return whether the writers may send REPLACE and upserts while partitions change."""
        ...

    def is_over(self) -> bool:
        """Return whether the main phase has ended."""
        ...

    def last_fault(self) -> int:
        """Return when a fault last began, was in force, or ended."""
        ...

    def allow_fault(self) -> bool:
        """Let the next drawn fault start as soon as it is due. Return whether the run has one left."""
        ...


async def until_done[T](attempt: Callable[[], Awaitable[T]]) -> T:
    """Repeat an attempt until it raises no SqlError. The episode's watchdog ends the wait."""
    while True:
        with contextlib.suppress(SqlError):
            return await attempt()
        await asyncio.sleep(RETRY_S)


async def create_table(stage: Stage, session: Session) -> None:
    """Create the table of a stage. Raises SqlError."""
    await until_done(lambda: session.run("SET GLOBAL tidb_enable_check_constraint = ON"))
    for database in DATABASES:
        await session.run(f"CREATE DATABASE IF NOT EXISTS {database}", limit_s=None)
    await session.run(stage.setting.create(stage.table), Change(0, "create", {**stage.shape}), limit_s=None)
    await show_table(stage, session)


async def show_table(stage: Stage, session: Session) -> None:
    """Read the shape of the table, which a rename may have moved. Raises SqlError."""
    for database in sorted(DATABASES, key=lambda name: name != stage.database):
        try:
            shown = await session.run(f"SHOW CREATE TABLE {database}.{stage.name}", Show(database))
        except SqlError as error:
            if error.code != _NO_TABLE:
                raise
        else:
            stage.shape, stage.pending = shown.shape, {}
            return
    raise SqlError(f"no database has the table {stage.name}")


class Changer:
    """The sessions that alter the table.

    Attributes:
        is_unsure: a change got no answer and has no job. It may yet happen, so no other may follow.
    """

    def __init__(self, stage: Stage, around: Surroundings) -> None:
        self._stage = stage
        self._around = around
        self._draw = stage.streams("changes")
        self._clauses = Clauses(self._draw, stage.name, stage.setting.key, stage.serial)
        self._numbers = itertools.count(1)
        self._sessions = [stage.session(f"ddl-{number + 1}", number) for number in range(2)]
        self._holders = [stage.session(f"holder-{number + 1}", number) for number in range(2)]
        self._jobs = Jobs(stage)
        self.session = self._sessions[0]
        self.is_unsure = False

    async def audit(self) -> None:
        """Audit the table between two changes. Raises SqlError."""
        async with self.session.transaction():
            await audit(self._stage, self.session, self._stage.streams("settled"), is_settled=not self.is_unsure)

    async def change(self, group: str) -> None:
        """Draw a change of this group, and now and then a second one beside it. Return when their jobs have ended."""
        stage, draw = self._stage, self._draw
        alter = f"ALTER TABLE {stage.table} "
        if group == "exchange" and (scheme := self._exchangeable()):
            return await self._exchange(scheme)
        if group == "rename":
            if draw.chance(1, 4) and (clause := self._clauses.rename_index(stage.shape)):
                return await self._run([(group, clause._replace(sql=alter + clause.sql))])
            other = DATABASES[stage.database == DATABASES[0]]
            sql = f"RENAME TABLE {stage.table} TO {other}.{stage.name}"
            return await self._run([(group, Clause("rename table", sql, {HOME: Database(other)}))])
        groups = [group.replace("exchange", "partitions")]
        if draw.chance(1, 6) and (small := [each for each in stage.setting.groups if each in ("index", "column")]):
            groups.append(draw.choice(small))
        drawn = [(each, self._clauses.of(each, stage.shape)) for each in groups]
        return await self._run([(each, clause._replace(sql=alter + clause.sql)) for each, clause in drawn])

    def _exchangeable(self) -> Partitions | None:
        shape = self._stage.shape
        has_global = any(index.is_global for index in parts(shape, Index).values())
        return None if has_global else parts(shape, Partitions).get(PARTITIONS)

    async def _exchange(self, scheme: Partitions) -> None:
        """Exchange a partition with a table that has a few empty accounts, and bring the rows of that table back.

        The accounts may not belong into the partition, and then the exchange must fail.
        """
        stage, session = self._stage, self.session
        side, place = f"{stage.table}_{next(stage.serial)}", self._draw.below(PLACES)
        number = next((bound for bound in scheme.bounds if place < bound), None) or place % scheme.count
        serials = itertools.islice(stage.serial, self._draw.below(3))
        rows = [Row(-(serial * PLACES * 10**4 + place), 10_000 + serial, place, 0, serial) for serial in serials]
        with contextlib.suppress(SqlError):
            await session.run(f"CREATE TABLE {side} LIKE {stage.table}", limit_s=None)
            await session.run(f"ALTER TABLE {side} REMOVE PARTITIONING", Separate(), limit_s=None)
            stage.side = side
            if rows:
                await load(session, side, rows)
            sql = f"ALTER TABLE {stage.table} EXCHANGE PARTITION p{number} WITH TABLE {side}"
            await self._run([("exchange", Clause("exchange partition", sql, {}))])
            if self.is_unsure:
                return
            async with session.transaction("PESSIMISTIC"):
                await session.run(f"INSERT INTO {stage.table} ({COLUMNS}) SELECT {COLUMNS} FROM {side}")
                await session.run(f"DELETE FROM {side}", Reunite())
                await session.run("COMMIT", Commit())
            stage.side = ""

    async def _run(self, drawn: Sequence[tuple[str, Clause]]) -> None:
        stage, draw = self._stage, self._draw
        changes = [
            (Change(next(self._numbers), clause.kind, clause.edits, group), clause.sql) for group, clause in drawn
        ]
        backfill = SET_BACKFILL.format(*draw.choice(_BACKFILLS))
        cancel_at = draw.between(1, _STEPS) if draw.chance(1, 6) else None
        fault_at = draw.between(1, _STEPS) if draw.chance(7, 8) else None
        is_held = draw.chance(7, 8)
        stage.pending = {name: part for change, _ in changes for name, part in change.edits.items()}
        try:
            async with asyncio.TaskGroup() as tasks:
                holding = tasks.create_task(self._hold(fault_at) if is_held else asyncio.sleep(0))
                await stage.wait(lambda since: since["held"] > 0, _HOLD_S * is_held)
                pairs = zip(draw.shuffle(self._sessions), changes, strict=False)
                sent = {
                    change.number: tasks.create_task(self._send(session, backfill, change, sql))
                    for session, (change, sql) in pairs
                }
                await self._follow([*sent.values()], holding, cancel_at)
                holding.cancel()
        finally:
            self._jobs.flush()
        outcomes = await until_done(lambda: self._jobs.outcomes(sent))
        self.is_unsure = any(not (outcome.state or sent[outcome.change].result()) for outcome in outcomes)
        await until_done(lambda: show_table(stage, self.session))
        stage.pause_s = 0
        stage.note("change")

    async def _send(self, session: Session, backfill: str, change: Change, sql: str) -> bool:
        """Send a change; return whether TiDB has answered."""
        try:
            await until_done(lambda: session.run(backfill))
            await session.run(self._jobs.marked(sql, change.number), change, limit_s=None)
        except SqlError as error:
            if error.code is None:
                await asyncio.sleep(_SUBMIT_S)
                return False
        return True

    async def _follow(
        self, sent: Sequence[asyncio.Task[bool]], holding: asyncio.Task[None], cancel_at: int | None
    ) -> None:
        """Watch the jobs until all have ended. One goes on after its connection was lost."""
        stage, jobs = self._stage, self._jobs
        began, steps = stage.servers.clock.now(), stage.events["step"]
        while True:
            have_returned = all(task.done() for task in sent)
            with contextlib.suppress(SqlError):
                await jobs.look()
                if have_returned and not jobs.ids:
                    return
                if cancel_at and jobs.ids and stage.events["step"] - steps >= cancel_at:
                    cancel_at = None
                    await jobs.session.run(f"{CANCEL} {max(jobs.ids.values())}")
            age = stage.servers.clock.now() - began
            if age > _SLOW_NS or self._around.is_over():
                holding.cancel()
                stage.pause_s = _SLOW_PAUSE_S
            if age > _REST_NS:
                stage.end_load()
            await asyncio.sleep(RETRY_S if age > _SLOW_NS else _LOOK_S)

    async def _hold(self, fault_at: int | None) -> None:
        """Let two transactions take turns. A job waits for each one that has used the table in an older state.

        See https://docs.pingcap.com/tidb/stable/metadata-lock/. A fault may start at the step ``fault_at``.
        """
        stage, around = self._stage, self._around
        try:
            for step, (holder, other) in enumerate(itertools.cycle((self._holders, self._holders[::-1])), start=1):
                with contextlib.suppress(SqlError):
                    await holder.roll_back()
                    await holder.run("BEGIN")
                    await holder.run(f"SELECT id FROM {stage.table} LIMIT 1")
                stage.note("held")
                steps = stage.events["step"]
                await other.roll_back()
                await stage.wait(lambda _, steps=steps: stage.events["step"] > steps, _STEP_S)
                before = around.last_fault()
                if step == fault_at and around.allow_fault():
                    await stage.wait(lambda _, before=before: around.last_fault() > before, _AIM_S)
                await stage.wait(lambda since: since["audit"] > 1 and since["commit"] >= _COMMITS, _HOLD_S)
                await asyncio.sleep(_LOOK_S)
        finally:
            for holder in self._holders:
                holder.close()
