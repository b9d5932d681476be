"""Takes a full backup and its increments, restores them with the log up to a drawn point, and begins again."""

import contextlib
import itertools
from collections.abc import Iterator
from typing import Final, Literal

from quorumquake.harness.backups.connection import CALL_S, WORK_S, CallFailed, Connection
from quorumquake.harness.backups.log_task import LogTask
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.records.backups import Failed, Restored, Sum, Summed
lazy from quorumquake.cluster.tikv.clients.client_go.backups import BackupReply

RESTORED: Final = b"qr"  # begins the tag of each restored range

_PAUSE_S: Final = 5.0  # before each backup
_MOST_INCREMENTS: Final = 2
_LONGEST_CHAIN: Final = 8  # backups; a restore must ingest all of them
_RESTORE_S: Final = 90.0  # each file must reach all replicas, so a restore waits out most faults
_LOG_WAIT_S: Final = 30  # for a checkpoint beyond the last backup


class Restores:
    """One backup or restore at a time. With ``keeps_first``, each restore begins with the first full backup.

    Attributes:
        last_ts: the timestamp of the last backup. The next increment and the restore need the versions from there on.
    """

    def __init__(
        self, connection: Connection, log: LogTask | None, began_ts: int, draw: Stream, *, keeps_first: bool = False
    ) -> None:
        self._connection = connection
        self._log = log
        self._draw = draw
        self._tags = (RESTORED + b"%06d" % number for number in itertools.count())
        self._unread: list[tuple[bytes, int, int]] = []  # the tag and the two timestamps of each restore
        self._keeps_first = keeps_first
        self._chain = 0  # the number of backups in the chain: the last full backup and its increments
        self.last_ts = began_ts

    @property
    def has_backup(self) -> bool:
        """Whether a full backup has succeeded."""
        return self._chain > 0

    async def run(self) -> None:
        """Repeat until the main phase is over: take backups, wait for the log, restore, and read the restored range."""
        connection = self._connection
        while True:
            for number in range(1 + self._draw.between(1, _MOST_INCREMENTS)):
                if not await connection.goes_on(_PAUSE_S):
                    return
                await self._try_backup(is_increment=self.has_backup and (number > 0 or self._keeps_first))
            for _ in range(_LOG_WAIT_S):
                if self._log and self._log.checkpoint <= self.last_ts and not await connection.goes_on(1.0):
                    return
            if self.has_backup:
                with self._may_fail("restore"):
                    latest = max(self.last_ts, self._log.checkpoint if self._log else 0)
                    await self.restore(self._draw.between(self.last_ts, latest))
                with contextlib.suppress(CallFailed):  # a replica is away; the end of the run reads what is left
                    await self.read_restored(CALL_S)

    async def _try_backup(self, *, is_increment: bool) -> None:
        if not is_increment or self._chain < _LONGEST_CHAIN:
            with self._may_fail("backup"):
                await self.back_up(is_increment=is_increment)
                with self._may_fail("checksum"):
                    await self.sum_up()

    @contextlib.contextmanager
    def _may_fail(self, what: str) -> Iterator[None]:
        try:
            yield
        except CallFailed as error:
            self._connection.record.add(Failed(self._connection.now(), what, str(error)))

    async def back_up(self, *, is_increment: bool) -> None:
        """Take a backup at a new timestamp. Raises CallFailed."""
        ts = await self._connection.timestamp()
        since = self.last_ts if is_increment else 0
        reply = await self._connection.call("backup", WORK_S, since=since, ts=ts)
        self.last_ts, self._chain = ts, self._chain + 1 if is_increment else 1
        self._add_sums("increment" if is_increment else "full backup", since, reply)

    async def sum_up(self) -> None:
        """Ask the coprocessor for the checksum at the last backup's timestamp. Raises CallFailed."""
        self._add_sums("checksum", 0, await self._connection.call("checksum", CALL_S, ts=self.last_ts))

    def _add_sums(self, what: Literal["full backup", "increment", "checksum"], since: int, reply: BackupReply) -> None:
        connection = self._connection
        sums = [Sum(*connection.place(part), part.crc, part.count, part.size) for part in reply.sums]
        connection.record.add(Summed(connection.now(), what, since, self.last_ts, sums))

    async def restore(self, ts: int) -> None:
        """Restore the backups, and the log up to ``ts``, into a fresh range. Raises CallFailed."""
        tag = next(self._tags)
        await self._connection.call("restore", _RESTORE_S, tag=tag, since=self.last_ts, ts=ts)
        self._unread.append((tag, self.last_ts, ts))

    async def read_restored(self, limit_s: float) -> None:
        """Record what each replica has in the restored ranges that are not read yet. Raises CallFailed."""
        connection = self._connection
        while self._unread:
            tag, since, ts = self._unread[0]
            reply = await connection.call("replicas", limit_s, tag=tag)
            connection.record.add(Restored(connection.now(), since, ts, connection.views(reply.views)))
            del self._unread[0]
