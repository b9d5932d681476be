"""The layer of a client's store that records its commits, its snapshot reads and its safe points."""

import contextlib
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

from quorumquake.cluster.api import Store
from quorumquake.cluster.api.errors import Aborted, RefusedByServer, StoreError
from quorumquake.cluster.api.layer import Layer
from quorumquake.harness.commit_record.record import CommitRecord
from quorumquake.harness.core.op import WEAK_READS
from quorumquake.harness.records.commits import Attempt, Outcome, SafePoint

MOST_KEYS: Final = 256  # recorded for one transaction or snapshot; some workloads read all they wrote, again and again


class Recording(NamedTuple):
    """Where an operation records, from which timestamp on, and the highest safe point that it may set."""

    record: CommitRecord
    began_ts: int
    garbage_limit: int

    def admit_safe_point(self, ts: int) -> int:
        """Lower a safe point to the limit, record it, and return it. Raises OSError."""
        ts = min(ts, self.garbage_limit)
        self.record.add(SafePoint(ts))
        return ts


class RecordedStore(Layer):
    """A ``Store`` that records what passes it. ``recording`` returns None while nothing is recorded."""

    def __init__(self, inner: Store, recording: Callable[[], Recording | None]) -> None:
        super().__init__(inner)
        self._recording = recording

    async def begin(self, *modes: Any, **named: Any) -> Any:
        """Start a transaction."""
        txn = await self.inner.begin(*modes, **named)
        recording = self._recording()
        return RecordedTxn(txn, recording) if recording else txn

    async def snapshot(self, *where: Any, **named: Any) -> Any:
        """Return a snapshot."""
        snapshot = await self.inner.snapshot(*where, **named)

        def certain_ts() -> int | None:
            return None if getattr(self.inner, "has_unconfirmed_read", False) else snapshot.ts  # see ``old_reads``

        recording = self._recording()
        is_weak = any(each in WEAK_READS for each in where)
        return RecordedReads(snapshot, recording, certain_ts) if recording and not is_weak else snapshot

    async def collect_garbage(self, safe_point: int) -> int:
        """Collect the old versions that the recording feature no longer needs; return the safe point in force."""
        if recording := self._recording():
            try:
                safe_point = recording.admit_safe_point(safe_point)
            except OSError as error:
                raise RefusedByServer(f"cannot record the safe point: {error.strerror}") from None
        return await self.inner.collect_garbage(safe_point)


class RecordedReads(Layer):
    """The reads of a snapshot or a transaction. ``read_ts`` returns their timestamp, or None to leave a read out."""

    def __init__(self, inner: Any, recording: Recording, read_ts: Callable[[], int | None]) -> None:
        super().__init__(inner)
        self._record = recording.record
        self._began_ts = recording.began_ts
        self._read_ts = read_ts
        self._own: set[bytes] = set()  # written or locked, so a read of them need not show the snapshot
        self._room = MOST_KEYS
        if hasattr(inner, "scan_reverse"):
            self.scan_reverse = self._scan_reverse

    async def get(self, key: bytes) -> bytes | None:
        """Read one key."""
        value = await self.inner.get(key)
        self._note([(key, value)])
        return value

    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys."""
        found = await self.inner.batch_get(keys)
        self._note([(key, found.get(key)) for key in keys][: self._room])
        return found

    async def scan(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read a range."""
        pairs = await self.inner.scan(start, end, limit)
        if (most := min(limit, self._room)) > 0:
            self._note(pairs[:most], (start, end if len(pairs) < most else pairs[most - 1][0] + b"\0"))
        return pairs

    async def _scan_reverse(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        pairs = await self.inner.scan_reverse(start, end, limit)
        if (most := min(limit, self._room)) > 0:
            self._note(pairs[:most], (start if len(pairs) < most else pairs[most - 1][0], end))
        return pairs

    def _note(self, pairs: Sequence[tuple[bytes, bytes | None]], scanned: tuple[bytes, bytes] | None = None) -> None:
        """Record what a read has found. ``scanned`` is a range that had no other keys."""
        ts = self._read_ts()
        if ts is None or ts < self._began_ts or not self._room:
            return
        self._room -= len(pairs)
        with contextlib.suppress(OSError):  # a missing read causes no false alarm
            if scanned and not self._own:
                self._record.add_range(ts, pairs, *scanned)
            else:
                self._record.add_keys(ts, [(key, value) for key, value in pairs if key not in self._own])


class RecordedTxn(RecordedReads):
    """A transaction that records its writes before it commits, and the outcome afterwards."""

    def __init__(self, inner: Any, recording: Recording) -> None:
        super().__init__(inner, recording, lambda: inner.start_ts)
        self._writes: dict[bytes, bytes | None] = {}
        self._inserted: set[bytes] = set()

    async def get_for_update(self, key: bytes) -> bytes | None:
        """Lock a key and read it."""
        self._own.add(key)
        return await self.inner.get_for_update(key)

    async def lock_keys(self, keys: Sequence[bytes]) -> None:
        """Lock keys without writing them."""
        self._own.update(keys)
        await self.inner.lock_keys(keys)

    async def put(self, key: bytes, value: bytes) -> None:
        """Write a key."""
        self._own.add(key)
        await self.inner.put(key, value)
        self._writes[key] = value

    async def insert(self, key: bytes, value: bytes) -> None:
        """Write a key that must not exist."""
        self._own.add(key)
        await self.inner.insert(key, value)
        self._writes[key] = value
        self._inserted.add(key)

    async def delete(self, key: bytes) -> None:
        """Delete a key."""
        self._own.add(key)
        await self.inner.delete(key)
        self._writes[key] = None

    async def commit(self) -> int | None:
        """Commit; raise Aborted instead if the attempt cannot be recorded."""
        pairs = self._writes.items()
        self._writes = {}  # the error of a second call says nothing about the first
        if not (writes := self._record.values(pairs)):
            return await self.inner.commit()
        undone = self._record.values((key, value) for key, value in pairs if value is None and key in self._inserted)
        start_ts = self.inner.start_ts or await self.inner.learn_start_ts()  # client-go reveals it with a reply
        try:
            self._record.add(Attempt(start_ts, writes, list(undone)))
        except OSError as error:
            await self.inner.rollback()
            raise Aborted(f"cannot record the commit: {error.strerror}") from None
        try:
            commit_ts = await self.inner.commit()
        except StoreError as error:
            if error.definite:
                self._note_outcome(Outcome(start_ts, 0))
            raise
        if commit_ts:
            self._note_outcome(Outcome(start_ts, commit_ts))
        return commit_ts

    def _note_outcome(self, outcome: Outcome) -> None:
        with contextlib.suppress(OSError):  # the outcome is then unknown
            self._record.add(outcome)
