"""The client of a workload: begins, commits and rolls back transactions, and says what became of each operation."""

import asyncio
import contextlib
import functools
import itertools
import time
import zlib
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from typing import Any, Concatenate, Final

import msgspec

from quorumquake.cluster import api
from quorumquake.cluster.api.errors import Aborted, StoreError, Undetermined
from quorumquake.cluster.api.store import reads_at_safe_ts, reads_latest, waits_for_connections
from quorumquake.harness.core.op import EPOCH, FAIL, INFO, OK, OPEN_US, Op
from quorumquake.workloads.parts.modes import PLAIN
from quorumquake.workloads.parts.values import decode, encode, encode_appended

Key = int | str

REGIONS: Final = 4  # over which the keys of a run are spread
PAGE: Final = 10_000  # keys read by one scan
ROLLBACK_S: Final = 1.0


class Keyspace:
    """The keys of one run: all below its own prefix, neighbouring numbers in different regions.

    A name that begins with a number, such as ``3 17``, is in the region of that number. So one transaction can write
    both in one phase.
    """

    def __init__(self, workload: str, run_id: str) -> None:
        self.start = f"qq/{workload}/{run_id}/".encode()
        self.end = self.start[:-1] + b"0"  # "0" follows "/"

    def bytes_of(self, key: Key) -> bytes:
        """Convert a workload's key to the bytes under which the store has it."""
        number = key if isinstance(key, int) else _number_of(key)
        return self.start + b"%d/" % (number % REGIONS) + msgspec.json.encode(key)

    def key_of(self, data: bytes) -> Key:
        """Convert the bytes of a key in the store back to the workload's key."""
        return msgspec.json.decode(data[len(self.start) :].partition(b"/")[2])

    def split_keys(self) -> Sequence[bytes]:
        """Where each region but the first begins."""
        return [self.start + b"%d/" % region for region in range(1, REGIONS)]


def _number_of(name: str) -> int:
    """Return the number at the beginning of a key's name, or else a hash of the name."""
    if not isinstance(name, str):
        raise TypeError(f"a key must be a whole number or a text, not {name!r}")
    first = name.partition(" ")[0]
    return int(first) if first.isdecimal() else zlib.crc32(name.encode())


def _awaited[R: "Reads", **P, T](
    method: Callable[Concatenate[R, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[R, P], Coroutine[Any, Any, T]]:
    """Wrap an async method to record each coroutine in its object's ``calls``, so a missing ``await`` is detected."""

    @functools.wraps(method)
    def call(reads: R, /, *args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, T]:
        work = method(reads, *args, **kwargs)
        reads.calls.append(work)
        return work

    return call


class Reads:
    """A transaction that only reads. Keys are numbers or names, values are JSON.

    Args:
        txn: reads from the store.
        keys: the keys of the run.
        scans_leaders: a scan finds keys at the leaders, whatever replicas the transaction wants to read from.

    Attributes:
        seen: the key and the writer of each version that was read; the writer is None if the key was absent.
        has_scanned: whether ``seen`` has every key that was there.
        calls: the calls of its methods.
    """

    def __init__(self, txn: api.Txn | api.Snapshot, keys: Keyspace, *, scans_leaders: bool = False) -> None:
        self._txn = txn
        self._keys = keys
        self._scans_leaders = scans_leaders
        self.seen: list[tuple[Key, str | None]] = []
        self.has_scanned = False
        self.calls: list[Coroutine[Any, Any, Any]] = []

    @_awaited
    async def get(self, key: Key) -> Any:
        """Read a key; None if it is absent."""
        return self._take(key, await self._txn.get(self._keys.bytes_of(key)))

    @_awaited
    async def read_ahead(self, keys: Iterable[Key]) -> None:
        """Say which keys ``get`` will read, so that client-go and SQL can read them in one request."""
        ahead = getattr(self._txn, "read_ahead", None)
        if ahead is not None:
            await ahead([self._keys.bytes_of(key) for key in dict.fromkeys(keys)])

    @_awaited
    async def scan(self) -> dict[Key, Any]:
        """Read all keys of the run.

        Clients of TiKV never scan stale data. So a stale read takes only the keys from the scan, and their values from
        a batch get of the same snapshot. A key without a value is left out: its replica lacks a commit.
        """
        found: dict[Key, Any] = {}
        start = self._keys.start
        while True:
            pairs = await self._txn.scan(start, self._keys.end, PAGE)
            page = dict(await self._txn.batch_get([name for name, _ in pairs])) if self._scans_leaders else dict(pairs)
            for name, _ in pairs:
                key = self._keys.key_of(name)
                value = self._take(key, page.get(name))
                if name in page:
                    found[key] = value
            if len(pairs) < PAGE:
                self.has_scanned = True
                return found
            start = pairs[-1][0] + b"\0"

    def notes(self) -> dict[str, Any]:
        """Return the metadata for the history: ``reads`` as (key, writer id) pairs, and ``scanned`` after a scan."""
        return {"reads": self.seen} | ({"scanned": True} if self.has_scanned else {})

    def _take(self, key: Key, data: bytes | None) -> Any:
        """Decode and return the value in ``data``, None if absent; record the key and its writer as read."""
        value, writer = (None, None) if data is None else decode(data)
        self.seen.append((key, writer))
        return value


class NeedsSnapshot(Exception):
    """A pessimistic transaction must scan: no locks can stand in for a snapshot of a range."""


class Transaction(Reads):
    """A transaction that reads and writes.

    A pessimistic one locks every key before it reads or writes it. A plain read would return the value at start_ts,
    which a later lock does not protect: a sound TiKV then loses updates.

    Attributes:
        written: the keys that it wrote.
        deleted: those of them that it deleted.
    """

    def __init__(self, txn: api.Txn, keys: Keyspace, writer: str, locks: api.Locks = "optimistic") -> None:
        super().__init__(txn, keys)
        self._writable = txn
        self._writer = writer
        self._is_pessimistic = locks == "pessimistic"
        self._locked: dict[Key, Any] = {}  # the values of the keys that a pessimistic transaction has read
        self.written: list[Key] = []
        self.deleted: list[Key] = []

    @_awaited
    async def get(self, key: Key) -> Any:
        """Read a key; None if it is absent."""
        if key in self.written:
            data = await self._txn.get(self._keys.bytes_of(key))
            return None if data is None else decode(data)[0]
        if not self._is_pessimistic:
            return await super().get(key)
        if key not in self._locked:
            self._locked[key] = self._take(key, await self._writable.get_for_update(self._keys.bytes_of(key)))
        return self._locked[key]

    @_awaited
    async def read_ahead(self, keys: Iterable[Key]) -> None:
        """Announce the keys that ``get`` will read, so that one request can fetch them.

        Does nothing in a pessimistic transaction, which reads each key when it locks it.
        """
        if not self._is_pessimistic:
            await super().read_ahead(keys)

    @_awaited
    async def lock(self, keys: Iterable[Key]) -> None:
        """Lock all keys that this transaction will use, in the same order as all others: so they cannot deadlock.

        Does nothing in an optimistic transaction.
        """
        if self._is_pessimistic:
            for key in sorted(set(keys), key=self._keys.bytes_of):
                await self.get(key)

    @_awaited
    async def scan(self) -> dict[Key, Any]:
        """Return all keys of the run with their values.

        A pessimistic transaction raises ``NeedsSnapshot`` instead, so that it begins again as an optimistic one.
        """
        if self._is_pessimistic:
            raise NeedsSnapshot
        return await super().scan()

    def notes(self) -> dict[str, Any]:
        """Return metadata for the history: the versions read, this writer's id, and the written and deleted keys."""
        written = {"writer": self._writer, "written": list(dict.fromkeys(self.written))}
        return super().notes() | written | ({"deleted": self.deleted} if self.deleted else {})

    @_awaited
    async def put(self, key: Key, value: Any) -> None:
        """Write a key."""
        await self._writable.put(self._keys.bytes_of(key), encode(value, self._writer))
        self._note_write(key)

    @_awaited
    async def insert(self, key: Key, value: Any) -> None:
        """Write a key that must be absent; otherwise the transaction fails."""
        await self._writable.insert(self._keys.bytes_of(key), encode(value, self._writer))
        self._note_write(key)

    @_awaited
    async def append(self, key: Key, element: Any) -> None:
        """Append to the list of a key, which may be absent. SQL does it in one statement, without a read."""
        extend = getattr(self._writable, "append", None)
        if extend is None:
            await self.put(key, [*(await self.get(key) or []), element])
        else:
            await extend(self._keys.bytes_of(key), encode_appended(element, self._writer))
            self._note_write(key)

    def _note_write(self, key: Key) -> None:
        self.written.append(key)
        self.deleted = [deleted for deleted in self.deleted if deleted != key]

    @_awaited
    async def delete(self, key: Key) -> None:
        """Delete a key."""
        await self._writable.delete(self._keys.bytes_of(key))
        self.written.append(key)
        self.deleted.append(key)


def copy_json(value: Any) -> Any:
    """Return a deep copy of a JSON value. This is ten times as fast as ``copy.deepcopy``."""
    if isinstance(value, list):
        return [copy_json(item) if isinstance(item, (list, dict)) else item for item in value]
    if isinstance(value, dict):
        return {name: copy_json(item) if isinstance(item, (list, dict)) else item for name, item in value.items()}
    return value


class Refused(Aborted):
    """Raised by a transaction that gives itself up; the operation fails with this word as its error."""

    def __init__(self, word: str) -> None:
        super().__init__()
        self.word = word


Perform = Callable[["TxnClient", str, Any], Awaitable[Any]]


class TxnClient:
    """Carries out the operations of one process, one at a time.

    Args:
        store: the connection; the client closes it.
        perform: carries out an operation, given this client, the operation's name and a copy of its value. What it
            returns is the value of the completion; None: the copy, with all changes that it made there.

    Attributes:
        writer: the name of the current transaction for what it writes, unique in the run.
        writer_suffix: ends these names. It keeps them unique if a logical process goes on with a new client.
        modes: how the transactions of the current operation lock, commit and read (``workloads.parts.modes``): what the
            invocation says, unless the operation changes it.
        notes: further keys for the completion of the current operation: the modes, what describes its last transaction,
            and ``earlier`` with a list of those before.
    """

    def __init__(self, store: api.Store, perform: Perform) -> None:
        self.store = store
        self._perform = perform
        self._op: Op | None = None
        self._value: Any = None
        self._may_have_committed = False
        self._numbers = itertools.count(1)
        self.writer = ""
        self.writer_suffix = ""
        self.modes: dict[str, Any] = {}
        self.notes: dict[str, Any] = {}

    async def invoke(self, op: Op) -> Op:
        """Carry out an operation, and return its completion. It is ``fail`` only if certainly nothing was committed."""
        self._may_have_committed = False
        self._value = copy_json(op.value)
        self._op = op
        self.modes = dict(op.ext or {})
        self.notes = dict(self.modes)
        try:
            result = await self._perform(self, op.f, self._value)
        except StoreError as error:
            outcome = INFO if self._may_have_committed or isinstance(error, Undetermined) else FAIL
            return op.replace(type=outcome, value=self._value, error=_describe(error), ext=self.notes or None)
        return op.replace(type=OK, value=self._value if result is None else result, ext=self.notes or None)

    def partial(self, op: Op) -> Any:
        """Return the value of an interrupted operation, with the results that it had filled in so far."""
        return self._value if op is self._op else op.value

    async def close(self) -> None:
        """Close the connection."""
        await self.store.close()

    @property
    def locks(self) -> api.Locks:
        """How the transaction of the current operation locks."""
        return self.notes.get("locks", PLAIN["locks"])

    def _start_notes(self) -> None:
        """Give the next transaction a writer id, and a new dict for its metadata, such as reads and timestamps.

        The metadata of the operation's previous transactions moves to its ``earlier`` list.
        """
        assert self._op is not None
        self.writer = f"{self._op.process}.{next(self._numbers)}{self.writer_suffix}"
        last = {name: note for name, note in self.notes.items() if name not in self.modes}
        earlier = last.pop("earlier", [])
        if "reads" in last:
            earlier = [*earlier, last]
        self.notes = {**self.modes, "earlier": earlier} if earlier else dict(self.modes)

    async def read[T](self, body: Callable[[api.Txn | api.Snapshot], Awaitable[T]]) -> T:
        """Run ``body`` in a transaction that only reads, or at an old snapshot if the operation wants a stale read."""
        read_from = self.modes.get("read_from", PLAIN["read_from"])
        if read_from == "stale":
            return await self._read_stale(body)
        self._start_notes()

        async def noted(txn: api.Txn) -> T:
            try:
                return await self._work(body, txn)
            finally:
                self._note(start_ts=txn.start_ts, read_sources=txn.read_sources)

        if reads_latest(self.store):
            return await self.store.read_latest(noted, read_from)
        txn = await self.store.begin("optimistic", read_from=read_from)
        try:
            return await noted(txn)
        finally:
            await roll_back(txn)

    async def _read_stale[T](self, body: Callable[[api.Snapshot], Awaitable[T]]) -> T:
        """Run ``body`` on a snapshot as old as the staleness, or at a replica's safe timestamp if the run wants it."""
        ts = await self.new_timestamp()  # the generator draws no stale read until this lies after the set-up
        if not reads_at_safe_ts(self.store):
            return await self.read_at(ts, body)
        self._start_notes()
        snapshot = self.store.safe_snapshot(ts, self.modes.get(EPOCH, 0))
        try:
            return await body(snapshot)
        finally:
            self._note(start_ts=snapshot.ts or None, read_sources=snapshot.read_sources)

    async def new_timestamp(self) -> int:
        """Get a timestamp from PD for ``read_at``. For a stale read, it is older by the staleness.

        No wall clock is used, because PD's timestamps may stand still.
        """
        ts = await self.store.current_timestamp()
        if staleness_ms := self.modes.get("staleness_ms", 0):
            ts -= (staleness_ms << api.LOGICAL_BITS) + ts % getattr(self.store, "stale_step", 1)
        return ts

    async def read_at[T](self, ts: int, body: Callable[[api.Snapshot], Awaitable[T]]) -> T:
        """Run ``body`` on the snapshot at ``ts``, read from the replicas that the operation wants."""
        self._start_notes()
        snapshot = await self.store.snapshot(ts, self.modes.get("read_from", PLAIN["read_from"]))
        try:
            return await body(snapshot)
        finally:
            self._note(start_ts=ts, read_sources=snapshot.read_sources)

    async def transact[T](
        self, body: Callable[[api.Txn], Awaitable[T]], locks: api.Locks | None = None
    ) -> tuple[T, int | None]:
        """Run ``body`` in a transaction and commit it; return its result and the commit_ts.

        Args:
            body: reads and writes.
            locks: how to lock, instead of what the operation says.
        """
        self._start_notes()
        commit, read_from = (self.notes.get(name, PLAIN[name]) for name in ("commit", "read_from"))
        txn = await self.store.begin(locks or self.locks, commit, read_from)
        before = self._may_have_committed
        is_open = True
        try:
            result = await self._work(body, txn)
            self._may_have_committed = True
            is_open = False
            commit_ts = await txn.commit()
        except StoreError as error:
            self.notes |= error.notes
            if error.definite:
                self._may_have_committed = before
                is_open = True
            raise
        else:
            self._note(commit_ts=commit_ts, committed_by=txn.committed_by)
            return result, commit_ts
        finally:
            self._note(start_ts=txn.start_ts, for_update_ts=txn.for_update_ts, read_sources=txn.read_sources)
            if is_open:
                await roll_back(txn)

    def _work[T](self, body: Callable[[api.Txn], Awaitable[T]], txn: api.Txn) -> Awaitable[T]:
        """Run ``body`` in ``txn``. If the store may wait for a connection, also note when the transaction was open."""
        return self._timed(body, txn) if waits_for_connections(self.store) else body(txn)

    async def _timed[T](self, body: Callable[[api.Txn], Awaitable[T]], txn: api.Txn) -> T:
        times = self.notes[OPEN_US] = [time.monotonic_ns() // 1000]  # all processes of a machine share this clock
        result = await body(txn)
        times.append(time.monotonic_ns() // 1000)
        return result

    def _note(self, *, read_sources: Sequence[api.ReadSource] = (), **facts: Any) -> None:
        """Add ``facts``, such as timestamps, and the stores that served reads to the operation's metadata, if any."""
        facts["read_sources"] = [[source.store, source.served_as] for source in read_sources]
        self.notes |= {name: fact for name, fact in facts.items() if fact not in (None, (), [])}


async def roll_back(txn: api.Txn) -> None:
    """Release the locks. If that fails they expire; the outcome of the operation stays the same."""
    with contextlib.suppress(StoreError, TimeoutError):
        async with asyncio.timeout(ROLLBACK_S):
            await txn.rollback()


def _describe(error: StoreError) -> str | list[Any]:
    details = str(error)
    return [error.word, details] if details else error.word
