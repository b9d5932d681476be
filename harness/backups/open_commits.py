"""Asks the stores about commits whose outcome no client has learned, before garbage collection erases the answer."""

from collections.abc import Callable
from typing import Final

from quorumquake.harness.backups.connection import Connection, succeeded
from quorumquake.harness.core.grouping import group_pairs
from quorumquake.harness.records.backups import BACKUPS
from quorumquake.harness.records.commits import Attempt, Outcome, Settled

_OF_COMMITS: Final = (b'["attempt",', b'["outcome",')
_SETTLE_S: Final = 10.0


class OpenCommits:
    """Follows the clients' entries. ``read_more`` returns the bytes that the record has gained since its last call."""

    def __init__(self, connection: Connection, read_more: Callable[[], bytes]) -> None:
        self._connection = connection
        self._read_more = read_more
        self._unfinished_line = b""
        self._keys: dict[int, bytes] = {}  # by start_ts, one key that the transaction writes
        self._above: dict[int, int] = {}  # by start_ts, a timestamp up to which it has not committed

    def lowest(self, ts: int) -> int:
        """Return ``ts``, or a lower timestamp if a commit with an unknown outcome may lie at or before ``ts``."""
        self._follow()
        return min([ts, *self._above.values()])

    async def settle(self, ts: int) -> None:
        """Record what the stores know, as of ``ts``, of the open commits that began earlier. Raises CallFailed."""
        self._follow()
        oldest_first = sorted(self._above, key=self._above.__getitem__)  # the time may not suffice for all
        by_key = group_pairs((self._keys[start], start) for start in oldest_first if self._above[start] < ts)
        if not by_key:
            return
        asked = [{"key": key, "starts": starts} for key, starts in by_key.items()]
        reply = await self._connection.ask("settle", _SETTLE_S, ts=ts, open=asked)
        self._connection.record.add(Settled(ts, reply.outcomes, reply.absent))
        for start_ts in reply.outcomes:
            self._forget(start_ts)
        self._above |= {
            start_ts: max(ts, self._above[start_ts]) for start_ts in reply.absent if start_ts in self._above
        }
        succeeded(reply)

    def _follow(self) -> None:
        *lines, self._unfinished_line = (self._unfinished_line + self._read_more()).split(b"\n")
        # A full disk may have cut a line short. The checker will then refuse the record.
        for entry in BACKUPS.parse(line for line in lines if line.startswith(_OF_COMMITS)).sound():
            if isinstance(entry, Outcome):
                self._forget(entry.start_ts)
            elif isinstance(entry, Attempt) and (keys := [key for key in entry.writes if key not in entry.optional]):
                self._keys[entry.start_ts] = self._connection.record.prefix + keys[0].encode("latin-1")
                self._above[entry.start_ts] = entry.start_ts

    def _forget(self, start_ts: int) -> None:
        self._keys.pop(start_ts, None)
        self._above.pop(start_ts, None)
