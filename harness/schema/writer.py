"""A session that moves money, and opens, closes and moves accounts."""

import asyncio
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from quorumquake.cluster.sql.connection import SqlError
from quorumquake.harness.records.schema.entries import DUPLICATE, Commit, Read, Row, Write
from quorumquake.harness.records.schema.shape import PARTITIONS, Column, parts
from quorumquake.harness.schema.draws import PLACES
from quorumquake.harness.schema.session import Session, condition, marks
from quorumquake.harness.schema.stage import COLUMNS, Stage, locate, way_of

_OF_STATEMENT: Final = (1048, DUPLICATE, 1205, 3819)  # TiDB undoes only the statement: NULL, a lock's timeout, CHECK
_SPARE: Final = 3  # values of u for one transaction
_TWINS: Final = (-1, -2)
_REST_S: Final = 0.02


class _Plan(NamedTuple):
    """The writes of one operation, which keep the total. ``changed`` has pairs of an old and a new version."""

    deleted: Sequence[Row] = ()
    changed: Sequence[tuple[Row, Row]] = ()
    inserted: Sequence[Row] = ()


class _Stop(Exception):
    """An answer differs from what the transaction expects. It rolls back, so that later reads can still be judged."""


class Writer:
    """Runs transactions until the load ends. A late one waits between BEGIN and its first read.

    A transaction reads the rows that it replaces, in one of three styles. ``optimistic`` reads its snapshot.
    ``locking`` reads for update. ``guarded`` is pessimistic too, but reads its snapshot, and writes only if the rows
    still have these versions; so its writes wait for locks.
    """

    def __init__(self, stage: Stage, name: str, home: int, *, is_late: bool = False) -> None:
        self._stage = stage
        self._draw = draw = stage.streams(name)
        self._session = stage.session(name, home, prepares=draw.chance(2, 3))
        self._is_late = is_late
        every = (self._transfer, self._move, self._open, self._close, self._reopen)
        self._operations = [operation for operation in every for _ in range(draw.choice((1, 3)))]
        self._generated = parts(stage.shape, Column)["id"].generated
        self._style = ""
        self._spare: list[int] = []
        self._old: list[Row] = []
        self._new: list[Row] = []

    async def run(self) -> None:
        """Write until the load ends."""
        stage = self._stage
        while not stage.is_over:
            # These are free before the snapshot is taken, so no row that the transaction can see has one.
            spare = [stage.free.pop() if stage.free else 10_000 + next(stage.serial) for _ in range(_SPARE)]
            self._spare, self._old, self._new = spare.copy(), [], []
            try:
                await self._transact()
                self._publish(spare)
            except SqlError, _Stop:
                stage.free += self._spare
            await asyncio.sleep(stage.pause_s + _REST_S)

    async def _transact(self) -> None:
        draw = self._draw
        self._style = draw.choice(("optimistic", "optimistic", "locking", "locking", "guarded"))
        async with self._session.transaction("OPTIMISTIC" if self._style == "optimistic" else "PESSIMISTIC"):
            if self._is_late:
                await self._stage.linger(draw)
            for _ in range(draw.choice((1, 1, 2, 3))):
                await self._operate()
                self._style = self._style.replace("guarded", "locking")  # its snapshot would mix with its own writes
            await self._session.run("COMMIT", Commit())

    def _publish(self, spare: Sequence[int]) -> None:
        stage = self._stage
        kept = [row for row in self._new if row not in self._old]
        for row in self._old:
            stage.rows.pop(row.id, None)
        stage.rows |= {row.id: row for row in kept}
        freed = dict.fromkeys([*spare, *(row.u for row in self._old)])
        stage.free += [u for u in freed if u is not None and u > 0 and all(row.u != u for row in kept)]
        if kept:
            stage.note("commit")

    async def _operate(self) -> None:
        """Carry out one operation. If a statement fails before any has written, the transaction may go on."""
        draw, written = self._draw, len(self._old) + len(self._new)
        try:
            if rows := await self._read(draw.choice((1, 2, 2, 2, 4))):
                if draw.chance(1, 12):
                    await self._blunder(rows)
                await self._apply(draw.choice(self._operations)(rows))
        except SqlError as error:
            if error.code not in _OF_STATEMENT or written < len(self._old) + len(self._new):
                raise
            if (await self._session.run("SELECT @@tidb_current_ts")).rows == [(0,)]:  # the transaction has ended
                raise

    async def _read(self, count: int) -> list[Row]:
        stage, is_locking = self._stage, self._style == "locking"
        where = locate(self._draw, stage.aim(self._draw, count))
        sql, arguments = condition(where)
        sql = f"SELECT {COLUMNS} FROM {stage.table} WHERE {sql}{' FOR UPDATE' * is_locking}"
        intent = Read(way_of(where), where=where, is_locking=is_locking)
        found = (await self._session.run(sql, intent, *arguments)).rows
        numbers = [[value for value in row if not isinstance(value, str)] for row in found]
        rows = [Row._make(row) for row in numbers if len(row) == len(Row._fields)]
        if len({row.id for row in rows}) < len(found) or any(None in (row.id, *row[2:]) for row in rows):
            raise _Stop
        return rows

    # The operations.

    def _version(self, row: Row, **changes: Any) -> Row:
        return row._replace(**changes, ver=next(self._stage.serial))

    def _take_u(self) -> int | None:
        setting = self._stage.setting
        if setting.has_nulls and self._draw.chance(1, 4):
            return None
        if setting.has_twins and self._draw.chance(1, 8):
            return self._draw.choice(_TWINS)
        return self._spare.pop(0) if self._spare else 10_000 + next(self._stage.serial)

    def _account(self, u: int | None, bal: int) -> Row:
        ver = next(self._stage.serial)
        return Row(0 if self._generated else ver, u, self._draw.below(PLACES), bal, ver)

    def _transfer(self, rows: Sequence[Row]) -> _Plan:
        amounts = [self._draw.between(-20, 20) for _ in rows[1:]]
        pairs = zip(rows, (-sum(amounts), *amounts), strict=True)
        return _Plan(changed=[(row, self._version(row, bal=row.bal + amount)) for row, amount in pairs])

    def _move(self, rows: Sequence[Row]) -> _Plan:
        if self._draw.chance(1, 2):
            return _Plan(changed=[(row, self._version(row, p=self._draw.below(PLACES))) for row in rows])
        return _Plan(changed=[(row, self._version(row, u=self._take_u())) for row in rows])

    def _open(self, rows: Sequence[Row]) -> _Plan:
        inserted = [self._account(self._take_u(), 7) for _ in rows]
        return _Plan(changed=[(rows[0], self._version(rows[0], bal=rows[0].bal - 7 * len(rows)))], inserted=inserted)

    def _close(self, rows: Sequence[Row]) -> _Plan:
        if len(self._stage.rows) < self._stage.setting.size:
            return self._open(rows)
        return _Plan(rows[1:], [(rows[0], self._version(rows[0], bal=sum(row.bal for row in rows)))])

    def _reopen(self, rows: Sequence[Row]) -> _Plan:
        """Delete rows, and insert their unique values again, under their old IDs or new ones."""
        keeps_ids = self._draw.chance(1, 2)
        accounts = ((row, self._account(row.u, row.bal)) for row in rows)
        return _Plan(rows, inserted=[new._replace(id=old.id) if keeps_ids else new for old, new in accounts])

    async def _blunder(self, rows: Sequence[Row]) -> None:
        """Insert a sound row and then one that a constraint forbids. Neither may stay."""
        sound, wrong = (self._account(self._take_u(), 7)._replace(id=-next(self._stage.serial)) for _ in range(2))
        is_keyed = self._stage.setting.key.is_unique
        if is_keyed and self._draw.chance(1, 2):  # an optimistic transaction checks others' rows only at COMMIT
            twin = rows[0] if self._style == "locking" else sound
            values = [*sound, *wrong._replace(id=twin.id, p=twin.p)]
        else:
            values = [*sound, wrong.id, wrong.u, None, wrong.bal, wrong.ver]
        sql = f"INSERT INTO {self._stage.table} ({COLUMNS}) VALUES {marks(5)}, {marks(5)}"
        await self._write(sql, Write([], [sound], None), values)

    # The statements.

    async def _apply(self, plan: _Plan) -> None:
        draw, key = self._draw, self._stage.setting.key
        for rows in self._batches(plan.deleted):
            await self._write_where(f"DELETE FROM {self._stage.table}", rows, [], [])
        may_collide = any(new.u in _TWINS for new in (*(new for _, new in plan.changed), *plan.inserted))
        keeps_key = all(getattr(old, name) == getattr(new, name) for old, new in plan.changed for name in key.columns)
        verb = draw.choice(("UPDATE", "UPDATE", "UPDATE", "REPLACE", "INSERT"))
        is_left_out = PARTITIONS in self._stage.pending and not self._stage.may_replace
        if is_left_out or not key.is_unique or may_collide or not keeps_key or self._style == "guarded":
            verb = "UPDATE"
        for pairs in self._batches(plan.changed):
            old, new = [old for old, _ in pairs], [new for _, new in pairs]
            await (self._update(old, new) if verb == "UPDATE" else self._insert(verb, old, new))
        for rows in self._batches(plan.inserted, is_single=self._generated == "AUTO_RANDOM"):  # no consecutive IDs
            await self._insert(verb.replace("UPDATE", "INSERT") if rows[0].id else "INSERT", [], rows)

    def _batches[T](self, items: Sequence[T], *, is_single: bool = False) -> list[list[T]]:
        """Draw whether the items share one statement."""
        return [[item] for item in items] if is_single or not items or self._draw.chance(2, 3) else [list(items)]

    async def _write_where(self, sql: str, old: list[Row], new: list[Row], values: Sequence[int | None]) -> None:
        where = locate(self._draw, old) | ({"ver": [row.ver for row in old]} if self._style == "guarded" else {})
        terms, arguments = condition(where)
        await self._write(f"{sql} WHERE {terms}", Write(old, new, len(old), where), [*values, *arguments])

    async def _update(self, old: list[Row], new: list[Row]) -> None:
        pairs = list(zip(old, new, strict=True))
        names = [name for name in Row._fields if any(getattr(one, name) != getattr(two, name) for one, two in pairs)]
        if len(pairs) == 1:
            value, values = "?", [getattr(new[0], name) for name in names]
        else:
            value = f"CASE id{' WHEN ? THEN ?' * len(pairs)} END"
            values = [each for name in names for row in new for each in (row.id, getattr(row, name))]
        sql = f"UPDATE {self._stage.table} SET {', '.join(f'{name} = {value}' for name in names)}"
        await self._write_where(sql, old, new, values)

    async def _insert(self, verb: str, old: list[Row], new: list[Row]) -> None:
        """Insert or replace rows. An INSERT with ``old`` rows is an upsert. TiDB counts a replaced row twice."""
        first = 0 if new[0].id else 1
        names = Row._fields[first:]
        rows = ", ".join([marks(len(names))] * len(new))
        sql = f"{verb} INTO {self._stage.table} ({', '.join(names)}) VALUES {rows}"
        if old and verb == "INSERT":
            sql += f" ON DUPLICATE KEY UPDATE {', '.join(f'{name} = VALUES({name})' for name in names[1:])}"
        await self._write(sql, Write(old, new, len(old) + len(new)), [value for row in new for value in row[first:]])

    async def _write(self, sql: str, intent: Write, arguments: Sequence[int | None]) -> None:
        done = await self._session.run(sql, intent, *arguments)
        made = intent.made(done.first_id)
        generated = {row.id for row, sent in zip(made, intent.new, strict=True) if not sent.id}
        if done.count != intent.count or generated & self._stage.generated:
            raise _Stop
        self._stage.generated |= generated
        self._old += intent.old
        self._new += made


async def load(session: Session, table: str, rows: list[Row]) -> None:
    """Insert the first rows of a table. Raises SqlError."""
    values = ", ".join(f"({', '.join('NULL' if value is None else str(value) for value in row)})" for row in rows)
    async with session.transaction():
        await session.run(f"INSERT INTO {table} ({COLUMNS}) VALUES {values}", Write([], rows, len(rows)))
        await session.run("COMMIT", Commit())
