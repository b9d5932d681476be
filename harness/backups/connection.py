"""What all parts of the coordinator share: its Go process, its record and the clock."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any, Final

from quorumquake.harness.commit_record.record import CommitRecord, Pairs
from quorumquake.harness.records.backups import View, crc64, value_text
from quorumquake.harness.records.commits import HEAD
lazy from quorumquake.cluster.tikv.clients.client_go.backups import BackupReply, Digest, OfRange

type Ask = Callable[..., Awaitable[BackupReply]]  # takes the name of a request, its limit in seconds, and its fields

CALL_S: Final = 5.0  # for a request to PD, or to each region once
WORK_S: Final = 30.0  # for a backup or a scan; the lock of a dead client lives for 20 s


class CallFailed(Exception):
    """A request has not succeeded in time. The text says why."""


class Unsupported(CallFailed):
    """A server lacks the call."""


def succeeded(reply: BackupReply) -> BackupReply:
    """Return a reply that has no error, or raise CallFailed."""
    if reply.error:
        raise (Unsupported if reply.is_final else CallFailed)(reply.error)
    return reply


class BackupRecord(CommitRecord):
    """Gives each value the CRC from which the checker derives TiKV's checksums."""

    def values(self, pairs: Pairs) -> dict[str, str]:
        """Return the values of our keys, each with its CRC."""
        ours = ((key, value or b"") for key, value in pairs if key.startswith(self.prefix))
        return {self.text(key): value_text(value[:HEAD], crc64(key + value), len(value)) for key, value in ours}

    def digests(self, found: Iterable[Digest]) -> dict[str, str]:
        """Convert the values that the Go program has read to the texts of the record."""
        return {self.text(digest.key): value_text(digest.head, digest.crc, digest.size) for digest in found}


class Connection:
    """The requests and the record of the coordinator.

    Attributes:
        now: returns the time of the history; 0 before it begins.
        main_is_over: is set when no new backup, restore or ingest may begin.
    """

    def __init__(self, ask: Ask, record: BackupRecord, name_at: Callable[[str], str] = str) -> None:
        self.ask = ask
        self.record = record
        self.now: Callable[[], int] = int
        self.main_is_over = asyncio.Event()
        self._name_at = name_at

    async def call(self, op: str, limit_s: float = CALL_S, **fields: Any) -> BackupReply:
        """Return the reply to a request, or raise CallFailed."""
        return succeeded(await self.ask(op, limit_s, **fields))

    async def timestamp(self) -> int:
        """Get a new timestamp from PD. Raises CallFailed."""
        return (await self.call("timestamp")).ts

    async def goes_on(self, pause_s: float) -> bool:
        """Wait for ``pause_s`` seconds, or until the main phase ends. Return whether the main phase still goes on."""
        try:
            await asyncio.wait_for(self.main_is_over.wait(), pause_s)
        except TimeoutError:
            return True
        return False

    def place(self, found: OfRange) -> tuple[str, str, str]:
        """Return the start and the end of a range as texts of the record, and the name of its store."""
        return self.record.text(found.start), self.record.text(found.end), found.store and self._name_at(found.store)

    def views(self, found: Sequence[OfRange]) -> list[View]:
        """Convert the answers of replicas to views. Replicas of a region that agree share one view."""
        views: list[View] = []
        for replica in found:
            start, end, store = self.place(replica)
            values = self.record.digests(replica.values)
            if views and (views[-1].start, views[-1].values) == (start, values):
                views[-1].stores.append(store)
            else:
                views.append(View(start, end, [store], values))
        return views
