"""Runs the schedules of ``predicates`` in a second table, which has a secondary index."""
# ruff: noqa: S608 (the statements contain only constants and integers)

import asyncio
import re
import secrets
from collections.abc import Sequence
from typing import Final

from quorumquake.cluster.api.errors import Deadlock, LockTimeout, StoreError, WriteConflict
from quorumquake.cluster.sql import dialects
from quorumquake.cluster.sql.claims import READ_COMMITTED
from quorumquake.cluster.sql.cluster import ANSWER_S
from quorumquake.cluster.sql.connection import Rows
from quorumquake.cluster.sql.predicates import ANOMALIES, Action, PredicateTrial, TrialStep
from quorumquake.cluster.sql.store import Session, SqlStore, dialect_of
from quorumquake.cluster.sql.transactions import SqlTxn
from quorumquake.harness.system.aio import run_in_real_time

TABLE: Final = "quorumquake_predicates"
INDEX: Final = f"{TABLE}_v"
PREDICATES: Final = ("v = 30", "v BETWEEN 25 AND 35")  # InnoDB locks a value and a range in different ways
_COLUMNS: Final = ("id bigint primary key", "trial bigint not null", "v bigint not null", "marked bigint not null")
# The id within a trial, and v. The last row ends the gap that InnoDB locks, so that no lock reaches another trial.
_FIRST_ROWS: Final = ((1, 10), (2, 20), (9, 90))
_HEAD_START_S: Final = 0.1  # then the next trial begins as well, because this one probably waits for a lock


class _Unusable(Exception):
    """The table cannot be used; the message says why."""


class _PredicateTxn(SqlTxn):
    async def run(self, statement: str) -> Rows:
        return await self._fetch(statement)

    async def define(self, statement: str) -> None:
        """Run DDL, which ends a transaction of MySQL."""
        await self._call(self._lease.connection.execute, statement)


class _PredicateStore(SqlStore):
    async def reserve(self) -> _PredicateTxn:
        """Return a transaction that has a connection, and has not begun."""
        return _PredicateTxn(await self._lease(), self._dialect)

    async def start(self) -> _PredicateTxn:
        """Begin a transaction that prepares or inspects the table. Its reads take no locks."""
        txn = await self.reserve()
        await txn.begin(dialects.Begin(READ_COMMITTED))
        return txn


def try_predicates(session: Session, connections: int) -> list[PredicateTrial]:
    """Try to provoke each predicate anomaly at the session's isolation level; return a record of each trial.

    Each anomaly gets four trials: a search for a value or a range, with an insert or an update. A failure is recorded
    in the trials, not raised.
    """
    trials = [
        PredicateTrial(name, each, inserts) for each in PREDICATES for inserts in (True, False) for name in ANOMALIES
    ]
    run_in_real_time(_Table(session, connections).run(trials))
    return trials


class _Table:
    """The second table. Each trial has a random number, which begins the index and the ids of its rows."""

    def __init__(self, session: Session, connections: int) -> None:
        self._level = session.level
        self._store = _PredicateStore(session)
        self._dialect = dialect_of(session.server)
        self._is_mysql = issubclass(self._dialect, dialects.Mysql)
        self._room = asyncio.Semaphore(max(1, connections // 2))
        self._beginning = asyncio.Lock()

    async def run(self, trials: Sequence[PredicateTrial]) -> None:
        numbers = [secrets.randbelow(10**17) * 10 for _ in trials]
        _fail(trials, f"no answer within {ANSWER_S:g} s")  # until a trial ends
        try:
            async with asyncio.timeout(ANSWER_S):
                await self._require_table()
                await self._fill(numbers)
                async with asyncio.TaskGroup() as group:
                    for trial, number in zip(trials, numbers, strict=True):
                        await asyncio.wait([group.create_task(self._try(trial, number))], timeout=_HEAD_START_S)
        except _Unusable as error:
            _fail(trials, str(error))
        except StoreError as error:
            _fail(trials, f"cannot use the table {TABLE}: {error}")
        except TimeoutError:
            pass
        finally:
            await self._store.close()

    async def _require_table(self) -> None:
        if not (found := await self._describe()):
            txn = await self._store.start()
            try:
                await txn.define(self._create())
                await txn.commit()
            except StoreError as error:
                if not await self._describe():  # else another run has just created it
                    raise _Unusable(f"cannot create the table {TABLE}: {error}") from None
            found = await self._describe()
        if found != _COLUMNS:
            raise _Unusable(f"the table {TABLE} has the columns ({', '.join(found)}), not ({', '.join(_COLUMNS)})")

    def _create(self) -> str:
        table = f"CREATE TABLE {TABLE} ({', '.join(_COLUMNS)}"
        if self._is_mysql:
            return f"{table}, INDEX {INDEX} (trial, v)) ENGINE = InnoDB"
        return f"{table}); CREATE INDEX {INDEX} ON {TABLE} (trial, v)"

    async def _describe(self) -> tuple[str, ...]:
        rows = await self._alone(self._dialect.describe.replace(dialects.TABLE, TABLE))
        return tuple(re.sub(r"bigint\(\d+\)", "bigint", row[0]) for row in rows)  # some versions add a display width

    async def _fill(self, numbers: Sequence[int]) -> None:
        """Insert the initial rows of the trials with these numbers; raise ``_Unusable`` if queries skip the index."""
        for predicate in PREDICATES:
            plan = await self._alone(f"EXPLAIN {self._statement('search', predicate, numbers[0])}")
            cells = [str(cell) for row in plan for cell in row]
            if "ALL" in cells or not any(INDEX in cell for cell in cells):  # MySQL's word for a scan of the table
                raise _Unusable(f"searches in the table {TABLE} do not use an index {INDEX}")
        rows = (f"({number + row}, {number}, {v}, 0)" for number in numbers for row, v in _FIRST_ROWS)
        await self._alone(f"INSERT INTO {TABLE} VALUES {', '.join(rows)}")

    async def _alone(self, statement: str) -> Rows:
        txn = await self._store.start()
        rows = await txn.run(statement)
        await txn.commit()
        return rows

    async def _try(self, trial: PredicateTrial, number: int) -> None:
        txns: dict[int, _PredicateTxn] = {}
        async with self._room:
            try:
                for who in (1, 2):
                    txns[who] = await self._store.reserve()
                async with self._beginning:  # else each trial could hold one connection of a small pooler, and wait
                    for txn in txns.values():
                        await txn.begin(dialects.Begin(self._level))
                for who, action in ANOMALIES[trial.anomaly].schedule:
                    if not any(step.error for step in trial.steps if step.transaction == who):
                        await self._step(trial, number, txns[who], who, action)
                txns[3] = await self._store.start()
                for action in ("search", "commit"):
                    await self._step(trial, number, txns[3], 3, action)
                trial.failure = _contradiction(trial)
            except StoreError as error:
                trial.failure = str(error)
                for txn in txns.values():
                    await txn.rollback()

    async def _step(self, trial: PredicateTrial, number: int, txn: _PredicateTxn, who: int, action: Action) -> None:
        """Run the statement for ``action`` in ``txn``, and append it with its result to the trial's steps.

        ``number`` identifies the trial, and ``who`` the transaction (1 to 3). Errors are raised, except conflicts,
        deadlocks and lock timeouts of the first two transactions, which prevent the anomaly.
        """
        statement = _add(trial, number, who) if action == "add" else self._statement(action, trial.predicate, number)
        step = TrialStep(who, action, statement, error="no answer")
        trial.steps.append(step)
        try:
            if action == "commit":
                await txn.commit()
            else:
                rows = await txn.run(statement)
                step.rows = sorted((row[0], row[1]) for row in rows) if action == "search" else None
            step.error = ""
        except StoreError as error:
            step.error = str(error) or type(error).__name__
            if who == 3 or not isinstance(error, WriteConflict | Deadlock | LockTimeout):
                raise

    def _statement(self, action: Action, predicate: str, number: int) -> str:
        # PostgreSQL has no hints, but its dialect turns off scans of tables.
        table = f"{TABLE} FORCE INDEX ({INDEX})" if self._is_mysql else TABLE
        where = f"WHERE trial = {number} AND {predicate}"
        search = f"SELECT id, marked FROM {table} {where}"
        mark = f"UPDATE {table} SET marked = 1 {where}"
        return {"search": search, "mark": mark, "commit": "COMMIT"}[action]


def _add(trial: PredicateTrial, number: int, who: int) -> str:
    if trial.inserts:
        return f"INSERT INTO {TABLE} VALUES ({number + 2 + who}, {number}, 30, 0)"
    return f"UPDATE {TABLE} SET v = 30 WHERE id = {number + who}"


def _contradiction(trial: PredicateTrial) -> str:
    """Return a message if the trial's final query did not find as many rows as were committed; else an empty text.

    Such a trial proves nothing. It can happen on a server that lags.
    """
    added = len({step.transaction for step in trial.steps if step.action == "add"} & trial.committed())
    found = len(trial.reads(3)[0])
    return "" if found == added else f"the last search found {found} of {added} committed rows"


def _fail(trials: Sequence[PredicateTrial], reason: str) -> None:
    for trial in trials:
        trial.failure = reason
