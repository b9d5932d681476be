"""The coordinator of a run's backups, from a first snapshot to a last restore. It judges nothing."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final, NoReturn

from quorumquake.cluster.api import Faults
from quorumquake.harness.backups.connection import WORK_S, CallFailed, Connection, Unsupported
from quorumquake.harness.backups.ingests import AFTER_TAG, Ingests
from quorumquake.harness.backups.log_task import LogTask
from quorumquake.harness.backups.open_commits import OpenCommits
from quorumquake.harness.backups.restores import RESTORED, Restores
from quorumquake.harness.commit_record.store import Recording
from quorumquake.harness.core.errors import describe
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.records.commits import Began, Complete, Stuck, Tick
from quorumquake.harness.system.aio import retry
from quorumquake.nemesis.churn import attempt

_NO_READS: Final = 2**63  # the clients record the reads from this timestamp on
_TICK_S: Final = 1.0
_HOLD_S: Final = 3.0
_RETRY_S: Final = 45.0  # for a step before or after the faults


class _GaveUp(Exception):
    """The coordinator cannot go on. The text is a sentence for ``Stuck``."""


class Coordinator:
    """Call ``begin``, run ``run`` as a task, call ``finish`` until it returns True, and always call ``close``.

    No method raises an error: a failure ends the record with ``Stuck``. With ``upgrades``, the last restore begins with
    the first backup, which the old release has taken.
    """

    def __init__(
        self, connection: Connection, commits: OpenCommits, streams: Streams, faults: Faults, *, upgrades: bool = False
    ) -> None:
        self._connection = connection
        self._record = connection.record
        self._commits = commits
        self._streams = streams
        self._faults = faults
        self._upgrades = upgrades
        self._may_finish = asyncio.Event()
        self._held = 0  # the lowest service safe point
        self._is_closed = False

    def recording(self) -> Recording | None:
        """Return how an operation that begins now must record; None if the task does not run."""
        if not self._held or self._is_closed:
            return None
        return Recording(self._record, _NO_READS, self._commits.lowest(self._held))

    async def begin(self, *, has_log: bool = True) -> None:
        """Record the first snapshot. With ``has_log``, start the task of the log backup from it."""
        try:
            await self._begin(has_log=has_log)
        except Exception as error:  # noqa: BLE001 (the run goes on without backups)
            self.close(_sentence_of(error))

    async def _begin(self, *, has_log: bool) -> None:
        connection = self._connection
        for border in (AFTER_TAG, RESTORED):  # so that no ingest hits a region of the task or of the change feed
            await attempt(self._faults.split_region(border))
        ts = await _insist(connection.timestamp, "get its first timestamp")
        snapshot = await _insist(partial(connection.call, "snapshot", WORK_S, ts=ts), "read its first snapshot")
        values = self._record.digests(digest for view in snapshot.views for digest in view.values)
        self._record.add(Began(ts, values, self._record.prefix.decode("latin-1")))
        if has_log:
            await _insist(partial(connection.call, "start", ts=ts), "start the log backup")
        self._log = LogTask(connection, ts, self._streams("tasks")) if has_log else None
        self._restores = Restores(connection, self._log, ts, self._streams("restores"), keeps_first=self._upgrades)
        self._ingests = Ingests(connection, self._streams("ingests"))
        self._held = ts - 1

    async def run(self, bound_ms: int, *, has_churn: bool) -> None:
        """Work until the last restore is recorded. After the faults, the checkpoint may stand for ``bound_ms``.

        With ``has_churn``, it also changes the regions of its ingests, and replaces the task of the log backup.
        """
        if self._is_closed:
            return
        try:
            async with asyncio.TaskGroup() as group:
                of_log = self._log.duties() if self._log else ()
                duties = [group.create_task(duty) for duty in (*of_log, self._tick(), self._hold())]
                work = [self._restores.run(), self._ingests.run()]
                if has_churn:
                    work.append(self._ingests.change_regions(self._faults))
                    work += [self._log.replace_now_and_then()] if self._log else []
                await asyncio.wait([group.create_task(job) for job in work])
                await self._may_finish.wait()
                await self._restore_all(bound_ms)
                for duty in duties:
                    duty.cancel()
        except ExceptionGroup as errors:
            self.close(_sentence_of(errors.exceptions[0]))
        else:
            self._is_closed = True

    def finish(self) -> bool:
        """Announce that the last operation has ended, and return whether the record has ended too."""
        self._connection.main_is_over.set()
        self._may_finish.set()
        return self._is_closed

    def close(self, sentence: str = "the run ended before its last restore") -> None:
        """End the work. If it was not complete, record ``sentence`` as the reason."""
        if not self._is_closed:
            self._is_closed = True
            with contextlib.suppress(OSError):  # the checker also notices that the record ends early
                self._record.add(Stuck(sentence))

    async def _tick(self) -> NoReturn:
        connection = self._connection
        ts = 0
        while True:
            with contextlib.suppress(CallFailed):
                ts = await connection.timestamp()
            self._record.add(Tick(connection.now(), ts, not connection.main_is_over.is_set()))
            await asyncio.sleep(_TICK_S)

    async def _hold(self) -> NoReturn:
        """Settle the open commits, and then move the service safe point."""
        while True:
            with contextlib.suppress(CallFailed):
                ts = await self._connection.timestamp()
                await asyncio.sleep(_HOLD_S)  # most of the commits that are open now end meanwhile
                await self._commits.settle(ts)
            with contextlib.suppress(CallFailed):
                last_ts = self._restores.last_ts
                ts = self._commits.lowest(min(self._log.published, last_ts) if self._log else last_ts)
                self._held = (await self._connection.call("hold", ts=ts - 1)).ts
            await asyncio.sleep(_TICK_S)

    async def _restore_all(self, bound_ms: int) -> None:
        """After the faults, restore the final state, and then take an increment and a checksum, and ingest a file.

        No fault is in force, so each call must succeed. Raises ``_GaveUp`` otherwise.
        """
        restores = self._restores
        if not restores.has_backup:
            await _insist(partial(restores.back_up, is_increment=False), "take a backup after the faults")
        ts = await self._save_last_commits(bound_ms)
        await _insist(partial(self._commits.settle, ts), "settle the open commits")
        await _insist(partial(restores.restore, ts), "restore the backups after the faults")
        await _insist(partial(restores.read_restored, WORK_S), "read each restored replica")
        await _insist(partial(restores.back_up, is_increment=True), "take an increment after the faults")
        await _insist(restores.sum_up, "get a checksum after the faults")
        await _insist(partial(self._commits.settle, restores.last_ts), "settle the open commits")
        await _insist(self._ingests.ingest, "ingest a file after the faults")
        await _insist(self._ingests.read, "read each replica of the ingested keys")
        self._record.add(Complete())

    async def _save_last_commits(self, bound_ms: int) -> int:
        """Wait for the log, or take an increment if there is none. Return the timestamp that they reach."""
        if self._log is None:
            await _insist(partial(self._restores.back_up, is_increment=True), "save the last commits")
            return self._restores.last_ts
        ts = await _insist(self._connection.timestamp, "get its last timestamp")
        try:
            await self._log.wait_for(ts, bound_ms)
        except CallFailed as error:
            raise _GaveUp(f"the log backup did not reach the last commit: {error}") from None
        return ts


async def _insist[T](step: Callable[[], Awaitable[T]], purpose: str) -> T:
    try:
        return await retry(step, CallFailed, _RETRY_S, _TICK_S, lambda error: isinstance(error, Unsupported))
    except CallFailed as error:
        raise _GaveUp(f"the coordinator of the backups could not {purpose} ({error})") from None


def _sentence_of(error: Exception) -> str:
    return str(error) if isinstance(error, _GaveUp) else f"the backups have ended early: {describe(error)[0]}"
