"""A driver's transactions and snapshots, with each result and outcome confirmed by the tap."""

from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Final

from quorumquake.cluster.api import CommitMode, ReadSource, errors
from quorumquake.cluster.api.layer import Layer
from quorumquake.cluster.api.requests import DONE_TO_REQUESTS
from quorumquake.cluster.api.store import COMMIT_DEADLINE
from quorumquake.cluster.tikv.clients.driver.store import DriverFailed
from quorumquake.cluster.tikv.clients.tap.audit import Answers, Value, find_wrong_writes, quoted
from quorumquake.cluster.tikv.clients.tap.facts import MOST_OF_KIND, Accusation
from quorumquake.cluster.tikv.clients.tap.questions import Tap, TapReport, note_mistake, reject_result
from quorumquake.harness.core.op import CLIENT_SAID
from quorumquake.harness.records.library import ENOUGH_TRIES, UNRESOLVED_LOCK, WRONG_WRITE, Mistake, harm_of

# A call with one of these errors has failed for another reason than a lock.
_NOT_BY_LOCK: Final = (errors.WriteConflict, errors.KeyExists, errors.RolledBack, errors.LostValue, DriverFailed)


def _note_expired_lock(error: BaseException, report: TapReport, tap: Tap) -> None:
    """Note if a call has failed at an expired lock. Then resolve the lock, or it would block the rest of the run."""
    lock = report.expired_lock
    if lock is None or isinstance(error, _NOT_BY_LOCK):
        return
    was_stopped = COMMIT_DEADLINE.get() or any(each.fault == "abandoned" for each in DONE_TO_REQUESTS.get([]))
    gave_up = isinstance(error, errors.Aborted) and not isinstance(error, errors.Unavailable) and not was_stopped
    if lock.times >= (1 if gave_up else ENOUGH_TRIES):
        text = (
            f"the library failed at the lock of transaction {lock.start_ts} on key {quoted(lock.key)}, which had "
            f"expired {lock.expired_ms:,} ms before, although the stores answered all its requests"
        )
        facts = {"rule": "expired-lock", **lock.facts, "times": lock.times, "gave_up": gave_up}
        note_mistake(Mistake(UNRESOLVED_LOCK, f"{lock.kind} lock", text, start_ts=lock.start_ts, facts=facts))
        tap.resolve_lock(lock.key)


class WatchedReads(Layer):
    """A snapshot of a driver. A read raises WrongResult if the stores have not answered what it returns.

    ``since`` is a mark of the tap from before the first request.
    """

    def __init__(self, inner: Any, tap: Tap, since: int) -> None:
        super().__init__(inner)
        self._tap = tap
        self._since = since  # ``_answers`` has all up to this mark
        self._answers = Answers()
        self._is_watched = True
        self._sources: list[ReadSource] = []
        self._locked_at = 0
        if hasattr(inner, "scan_reverse"):
            self.scan_reverse = partial(self._scan, reverse=True)

    @property
    def read_sources(self) -> Sequence[ReadSource]:
        """The replica that answered each read request so far."""
        return self._sources or self.inner.read_sources

    async def read_ahead(self, keys: Sequence[bytes]) -> None:
        """Fetch keys for later calls of ``get``, which check them."""
        await self._watch(self.inner.read_ahead(keys))

    async def get(self, key: bytes) -> Value:
        """Read one key."""
        value = await self._watch(self.inner.get(key))
        if self._is_watched and (wrong := self._answers.check_values([(key, value)])):
            raise reject_result("get", wrong)
        return value

    async def batch_get(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Read several keys; absent keys are left out."""
        if not keys:
            return {}
        found = await self._watch(self.inner.batch_get(keys))
        if self._is_watched and (wrong := self._answers.check_values((key, found.get(key)) for key in keys)):
            raise reject_result("batch-get", wrong)
        return found

    async def scan(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        """Read at most ``limit`` keys of ``start <= key < end``, in order."""
        return await self._scan(start, end, limit, reverse=False)

    async def _scan(self, start: bytes, end: bytes, limit: int, *, reverse: bool) -> list[tuple[bytes, bytes]]:
        pairs = await self._watch((self.inner.scan_reverse if reverse else self.inner.scan)(start, end, limit))
        if self._is_watched and (wrong := self._answers.check_scan(start, end, limit, pairs, reverse=reverse)):
            raise reject_result("scan-reverse" if reverse else "scan", wrong)
        return pairs

    async def _watch[T](self, call: Awaitable[T]) -> T:
        """Return the result of a call of the driver, and collect what the stores have answered meanwhile."""
        try:
            result = await call
        except BaseException as error:  # including a cancellation
            _note_expired_lock(error, await self._report_failure(), self._tap)
            raise
        ts = await self._read_ts()
        report = await self._tap.ask("snapshot", ts=ts, since=self._since) if ts else TapReport()
        if breaches := ts and self._tap.misread.get(ts):
            text = f"the library broke a rule of snapshots when it read at {ts}"
            raise reject_result("snapshot", Accusation(text, {"rule": "misread", "breaches": list(breaches)}))
        self._is_watched &= self._tap.proves(report)
        self._answers.add(report)
        self._sources += report.sources
        self._locked_at = report.for_update_ts or self._locked_at
        self._since = report.mark or self._since
        return result

    async def _read_ts(self) -> int | None:
        return self.inner.ts

    async def _report_failure(self) -> TapReport:
        return await self._tap.ask("snapshot", ts=self.inner.ts, since=self._since, outcome="failed")


class WatchedTxn(WatchedReads):
    """A transaction of a driver. An error of its commit is definite only if the tap proves that."""

    def __init__(self, inner: Any, tap: Tap, since: int, library: Callable[[], str], *, is_pessimistic: bool) -> None:
        super().__init__(inner, tap, since)
        self._began = since
        self._library = library
        self._is_pessimistic = is_pessimistic
        self._inserted: set[bytes] = set()
        self._guards: dict[bytes, str] = {}  # see ``find_wrong_writes``
        self._has_changes = False
        self._has_confirmed_start = False
        self._has_ended = False
        self.committed_by: CommitMode | None = None

    @property
    def for_update_ts(self) -> int | None:
        """The timestamp of its last pessimistic lock, if the tap or the driver reveals it."""
        return self._locked_at or self.inner.for_update_ts or None

    @property
    def start_ts(self) -> int | None:
        """Its start_ts; None if it has locked at an unknown timestamp, since checkers would date its reads wrongly."""
        is_undated = self._is_pessimistic and self._has_changes and self.for_update_ts is None
        return None if is_undated else self.inner.start_ts or None

    async def learn_start_ts(self) -> int:
        """Return the start_ts, and ask the driver if it is not known yet."""
        return await self._watch(self.inner.learn_start_ts())

    async def _read_ts(self) -> int | None:
        if (ts := self.inner.start_ts) and not self._has_confirmed_start:
            await self._tap.confirm_timestamp(ts, self._began)
            self._has_confirmed_start = True
        return ts

    # Locking and writing.

    async def get_for_update(self, key: bytes) -> Value:
        """Lock the key; return the transaction's own write, or else the newest committed value."""
        value = await self._watch(self.inner.get_for_update(key))
        self._has_changes = True
        answers = self._answers
        if not any(key in each for each in (answers.own, answers.locked, answers.read)):
            self._tap.note_unwatched()  # a library may lock first, and then read at a timestamp of its own
        elif self._is_watched and (wrong := answers.check_locked(key, value)):
            raise reject_result("lock", wrong)
        return value

    async def lock_keys(self, keys: Sequence[bytes]) -> None:
        """Lock keys without writing them."""
        await self._watch(self.inner.lock_keys(keys))
        self._has_changes = True
        if not self._is_pessimistic:
            self._guards = dict.fromkeys(keys, "lock") | self._guards

    async def put(self, key: bytes, value: bytes) -> None:
        """Write a key."""
        await self._write(self.inner.put(key, value), key, value)

    async def insert(self, key: bytes, value: bytes) -> None:
        """Write a key that must not exist."""
        if key not in self._answers.own:
            self._inserted.add(key)
            if not self._is_pessimistic:
                self._guards[key] = "insert"
        await self._write(self.inner.insert(key, value), key, value)

    async def delete(self, key: bytes) -> None:
        """Delete a key."""
        await self._write(self.inner.delete(key), key, None)

    async def _write(self, call: Awaitable[None], key: bytes, value: Value) -> None:
        await (self._watch(call) if self._is_pessimistic else call)  # an optimistic write waits for the next request
        self._answers.own[key] = value
        self._has_changes = True

    # Ending.

    async def commit(self) -> int | None:
        """Commit; return the commit_ts, or None if nothing was written or locked.

        Raises:
            Aborted: the tap shows that the transaction did not happen, and never will.
            Undetermined: any other error. If the library denied the commit, the notes have its words.
        """
        if self._has_ended:
            raise errors.Aborted("the transaction has ended")
        if not self._has_changes:
            await self.rollback()
            return None
        if self._tap.exists and not self._has_confirmed_start:  # a driver that crashes would not reveal it
            await self.learn_start_ts()
        try:
            said = await self.inner.commit()
        except BaseException as error:  # including a cancellation
            report = await self._end("failed")
            _note_expired_lock(error, report, self._tap)
            if report.may_commit and report.complete:
                self._check_writes(report, is_committed=bool(report.commit_ts))
            if isinstance(error, errors.StoreError) and not isinstance(error, DriverFailed):
                raise self._outcome_of(error, report) from None
            raise
        report = await self._end("committed", said or 0)
        if self._tap.proves(report):
            self._check_writes(report, is_committed=True)
        self.committed_by = report.mode or self.inner.committed_by
        return report.commit_ts or said

    def _outcome_of(self, error: errors.StoreError, report: TapReport) -> errors.StoreError:
        """Return the error of a commit as the tap shows it, whatever the library has claimed."""
        if error.definite != report.may_commit:
            return error
        outcome = (errors.Undetermined if report.may_commit else errors.UnavailableBeforeCommit)(str(error))
        notes = {name: note for name, note in error.notes.items() if name != CLIENT_SAID}
        if report.may_commit and not self._tap.has_failed:
            notes[CLIENT_SAID] = {"library": self._library(), "error": f"{error.word}: {error}"}
        outcome.notes = notes
        return outcome

    def _check_writes(self, report: TapReport, *, is_committed: bool) -> None:
        # A library need not send the delete of a key that the transaction itself has inserted.
        deleted = {key for key, kind, _ in report.writes if kind == "delete"}
        undone = {key for key in self._inserted - deleted if self._answers.own.get(key) is None}
        asked = {key: value for key, value in self._answers.own.items() if key not in undone}
        noted: Counter[str] = Counter()
        for kind, wrong in find_wrong_writes(asked, self._guards, report, is_committed=is_committed):
            noted[kind] += 1
            if noted[kind] <= MOST_OF_KIND:
                self._note_write(kind, wrong)

    def _note_write(self, kind: str, wrong: Accusation) -> None:
        note_mistake(Mistake(WRONG_WRITE, kind, wrong.text, harm_of(kind), self.inner.start_ts, facts=wrong.facts))

    async def rollback(self) -> None:
        """Release all locks."""
        try:
            await self.inner.rollback()
        finally:
            if not self._has_ended:
                await self._give_up("rolled-back")

    async def _report_failure(self) -> TapReport:
        return TapReport() if self._has_ended else await self._give_up("failed")

    async def _give_up(self, outcome: str) -> TapReport:
        """End a transaction whose commit was never asked for."""
        report = await self._end(outcome)
        if report.commit_ts:
            facts = {"rule": "end", "commit_ts": report.commit_ts, "has_called_commit": False}
            self._note_write("unasked-commit", Accusation("the library committed without a call of commit", facts))
        return report

    async def _end(self, outcome: str, commit_ts: int = 0) -> TapReport:
        self._has_ended = True
        if not (ts := self.inner.start_ts):
            return await self._tap.ask("breaches")
        return await self._tap.ask("transaction", ts=ts, since=self._began, outcome=outcome, commit_ts=commit_ts)
