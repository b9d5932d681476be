"""Plays a script on a new table, one statement at a time, and records it as an episode for the judge.

The judge relies on the habits of the writers, and a script may have lost any statement. So the replay skips each write
that no writer would send in its place.
"""

import asyncio
import contextlib
import math
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from quorumquake.cluster.sql.connection import SqlError
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.records.schema.entries import Begin, Change, Commit, Read, Row, Statement, Write
from quorumquake.harness.records.schema.shape import Index
from quorumquake.harness.schema.changer import CANCEL, create_table, show_table
from quorumquake.harness.schema.draws import Setting
from quorumquake.harness.schema.jobs import Jobs
from quorumquake.harness.schema.script import Reach, Script, Step, require_harmless, share_key
from quorumquake.harness.schema.session import Servers, Session
from quorumquake.harness.schema.stage import Stage
from quorumquake.harness.schema.writer import load

SETUP: Final = "setup"
_USUAL_BACKFILL: Final = "SET GLOBAL tidb_ddl_enable_fast_reorg = DEFAULT, GLOBAL tidb_enable_dist_task = DEFAULT"
_CANCEL_NEWEST: Final = (
    f"SET @cancel = (SELECT CONCAT('{CANCEL} ', MAX(job_id)) FROM mysql.tidb_ddl_job)",
    "PREPARE cancel FROM @cancel",
    "EXECUTE cancel",
)
_LOOK_S: Final = 0.1
_RELOAD_S: Final = 0.3  # for all servers to load a new version of the schema


class Pause(NamedTuple):
    """A wait for the jobs, and the state of the first one after it; empty if all have ended."""

    start: int
    end: int
    state: str


@dataclass
class _Txn:
    """An open transaction.

    Attributes:
        taken: the rows whose unique values it must not use.
        seen: the rows that it has read. It may replace those in ``safe`` without a condition on their version.
        version: that of the schema when it first used the table.
    """

    is_optimistic: bool
    taken: set[Row]
    seen: set[Any] = field(default_factory=set)
    safe: set[Any] = field(default_factory=set)
    old: set[Row] = field(default_factory=set)
    new: set[Row] = field(default_factory=set)
    version: float = math.inf

    def allows(self, write: Write, arguments: tuple[int | None, ...]) -> bool:
        """Return whether a writer could send this write now."""
        if write.count is None:  # its last row must lack ``p``, or have the key of another row
            keys = {(row[0], row[2]) for row in (*write.new, *self.safe - self.old)}
            return arguments[-3:-2] == (None,) or arguments[-5::2][:2] in keys
        others = self.taken - self.old - {*write.old}
        is_read = {*write.old} <= (self.seen if "ver" in write.where else self.safe) - self.old
        return is_read and not any(share_key(row, other) for row in write.new for other in others)


class Replay:
    """One attempt with a script, on a table of this ``name``.

    Attributes:
        played: each step that was not skipped, with the time at which it began.
        pauses: the waits for the jobs.
    """

    def __init__(self, servers: Servers, script: Script, name: str) -> None:
        self._script = script
        self._own_names = re.compile(rf"(?<=[._]){re.escape(script.name)}(?!\d)")
        self._stage = Stage(servers, Streams(0), Setting(script.first_shape, Index(()), script.options), name)
        self._now = servers.clock.now
        self._jobs = Jobs(self._stage)
        self._sessions: dict[str, Session] = {}
        self._txns: dict[str, _Txn] = {}
        self._live: set[Row] = set()
        self._holders = ["holder-1", "holder-2"]  # the first one holds the jobs, if any does
        self._sent: dict[int, tuple[Statement, asyncio.Future[Any]]] = {}  # the changes that run
        self._passed: dict[int, int] = {}
        self.played: list[tuple[int, Step]] = []
        self.pauses: list[Pause] = []

    async def play(self) -> None:
        """Play the script, and let its jobs end. Raises SqlError if its table is impossible, or a server is lost."""
        steps = self._script.steps
        try:
            await self._create()
            for step, after in zip(steps, (*steps[1:], None), strict=False):
                began, action = self._now(), step.action
                is_held = not (after and isinstance(after.action, Reach) and after.action.is_end)
                if await (self._reach(action) if isinstance(action, Reach) else self._send(action, is_held=is_held)):
                    self.played.append((began, step))
            await self._finish()
        finally:
            tasks = [task for _, task in self._sent.values() if task.cancel()]
            await asyncio.gather(*tasks, return_exceptions=True)
            self._jobs.flush()
            self._stage.close()

    async def _create(self) -> None:
        stage, session = self._stage, self._session(SETUP)
        stage.shape = {self._renamed(name): part for name, part in stage.shape.items()}
        stage.setting = stage.setting._replace(shape=stage.shape)
        require_harmless(stage.setting.create(stage.table))
        await create_table(stage, session)
        await session.run(_USUAL_BACKFILL)
        if rows := self._script.first_rows:
            await load(session, stage.table, rows)
        self._live = {*rows}

    def _renamed(self, text: str) -> str:
        return self._own_names.sub(self._stage.name, text)

    def _session(self, name: str, node: str = "") -> Session:
        if name not in self._sessions:
            nodes = [*self._stage.servers.connectors]
            self._sessions[name] = self._stage.session(name, nodes.index(node) if node in nodes else 0, prepares=True)
        return self._sessions[name]

    # The statements.

    async def _send(self, statement: Statement, *, is_held: bool) -> bool:
        """Send a statement unless it no longer fits the script, and return whether it was sent."""
        name, intent = statement.session, statement.intent
        if statement.sql.startswith(CANCEL):
            return await self._cancel()
        is_beside_jobs = isinstance(intent, Change) or statement.sql.startswith("SET") or not name.startswith("ddl")
        if not is_beside_jobs or any(sent.session == name for sent, _ in self._sent.values()):
            await self._finish()
        session, txn = self._session(name, statement.node), self._txns.get(name)
        sql = self._renamed(statement.sql if statement.is_prepared else statement.text)
        if not sql.startswith("RENAME") and not any(each.sql.startswith("RENAME") for each, _ in self._sent.values()):
            sql = re.sub(r"\w+(?=\.)", self._stage.database, sql)  # a rename may have been dropped
        if isinstance(intent, Begin | Change):
            await self._roll_back(name)
        if isinstance(intent, Change):
            return await self._submit(statement, intent, sql, is_held=is_held)
        needs_txn = isinstance(intent, Read | Write | Commit) or sql.startswith(("ROLLBACK", "INSERT", "DELETE"))
        if (needs_txn and not txn) or (
            txn and isinstance(intent, Write) and not txn.allows(intent, statement.arguments)
        ):
            return False
        try:
            done = await session.run(sql, intent, *(statement.arguments if statement.is_prepared else ()))
        except SqlError as error:
            if error.code is None or not isinstance(intent, Write) or intent.count is not None:
                await self._roll_back(name)
        else:
            await self._note(done)
        return True

    async def _note(self, done: Statement) -> None:
        if isinstance(done.intent, Begin):
            self._txns[done.session] = _Txn(done.sql.endswith("OPTIMISTIC"), {*self._live})
        elif txn := self._txns.get(done.session):
            txn.version = min(txn.version, self._jobs.version)
            match done.intent:
                case Read() as read if read.columns == Row._fields:
                    txn.seen |= {*done.rows}
                    txn.safe |= {*done.rows} if read.is_locking or txn.is_optimistic else set()
                case Write() as write if done.count == write.count:
                    made = write.made(done.first_id)
                    txn.old |= {*write.old}
                    for rows in (
                        txn.new,
                        txn.seen,
                        txn.safe,
                        self._live,
                        *(each.taken for each in self._txns.values()),
                    ):
                        rows.update(made)
                case Commit():
                    self._live -= self._txns.pop(done.session).old
                case _ if isinstance(done.intent, Write) or done.sql == "ROLLBACK":
                    await self._roll_back(done.session)

    async def _roll_back(self, name: str) -> None:
        if txn := self._txns.pop(name, None):
            self._live -= txn.new
            await self._session(name).roll_back()

    # The jobs. Each waits for the transactions that have used the table in an older version of the schema.

    async def _submit(self, statement: Statement, change: Change, sql: str, *, is_held: bool) -> bool:
        edits = {self._renamed(name): part for name, part in change.edits.items()}
        before = {self._renamed(name): part for name, part in self._script.shapes[change.number].items()}
        if any(before.get(name) != self._stage.shape.get(name) for name in edits):
            return False
        if is_held and not self._sent:
            await self._hold(self._holders[0])
        is_first, version = not self._sent, self._jobs.version
        intent = Change(change.number, change.kind, edits, change.group)
        sending = self._session(statement.session).run(self._jobs.marked(sql, change.number), intent, limit_s=None)
        task = asyncio.gather(sending, return_exceptions=True)
        self._sent[change.number] = statement, task
        await self._wait(
            lambda: self._jobs.version > version if is_first else task.done() or change.number in self._jobs.ids
        )
        return True

    async def _cancel(self) -> bool:
        with contextlib.suppress(SqlError):  # it may come too late
            for sql in _CANCEL_NEWEST if self._sent else ():
                await self._session("canceller").run(sql)
        return bool(self._sent)

    async def _hold(self, name: str) -> None:
        with contextlib.suppress(SqlError):  # a rename has moved the table
            if name not in self._txns:
                await self._begin_holder(name)
            await self._session(name).run(f"SELECT 1 FROM {self._stage.table} LIMIT 0")
            self._txns[name].version = min(self._txns[name].version, self._jobs.version)

    async def _begin_holder(self, name: str) -> None:
        self._txns.pop(name, None)
        await self._session(name).run("BEGIN")  # it ends the last transaction
        self._txns[name] = _Txn(is_optimistic=False, taken=set())

    async def _reach(self, reach: Reach) -> bool:
        """Let the job go on to a state; return whether it had to move."""
        number, has_moved = reach.change, False
        while number in self._sent:
            passed, state = self._passed.get(number, 0), self._jobs.state_of(number)
            if state in reach.states[max(passed - 1, 0) :]:
                passed = self._passed[number] = reach.states.index(state, max(passed - 1, 0)) + 1
            if passed >= reach.passed or (self._sent[number][1].done() and not state):
                break
            has_moved = True
            await self._step(is_held=not reach.is_end or any(other > number for other in self._sent))
        return has_moved or reach.is_end

    async def _finish(self) -> None:
        while self._sent:
            await self._step(is_held=False)

    async def _step(self, *, is_held: bool) -> None:
        """End the transactions that the jobs wait for, and wait for their next version."""
        version = self._jobs.version
        if is_held:
            self._holders.reverse()
            await self._hold(self._holders[0])
        for name, txn in [*self._txns.items()]:
            if name in self._holders and (txn.version < version or (txn.version == version and not is_held)):
                with contextlib.suppress(SqlError):  # without its connection, it holds nothing
                    await self._begin_holder(name)
            elif txn.version < version:
                await self._roll_back(name)
        await self._wait(lambda: self._jobs.version > version)

    async def _wait(self, holds: Callable[[], bool]) -> None:
        """Wait until a condition holds, or all jobs have ended."""
        began, jobs = self._now(), self._jobs
        while True:
            have_returned = all(task.done() for _, task in self._sent.values())
            try:
                await jobs.look()
            except SqlError:  # a busy server; the search ends a replay that takes too long
                await asyncio.sleep(_LOOK_S)
                continue
            if have_returned and not jobs.ids:
                await jobs.outcomes(self._sent)
                await show_table(self._stage, self._session(SETUP))
                self._sent = {}
                break
            if holds():
                await asyncio.sleep(_RELOAD_S)
                break
            await asyncio.sleep(_LOOK_S)
        self.pauses.append(Pause(began, self._now(), next(map(jobs.state_of, jobs.ids), "")))
