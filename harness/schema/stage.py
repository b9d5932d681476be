"""What the sessions of one episode share. It only aims and paces them; no verdict depends on it."""

import asyncio
import contextlib
import itertools
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

from quorumquake.harness.core.rng import Stream, Streams
from quorumquake.harness.records.schema.entries import Row, Where
from quorumquake.harness.records.schema.shape import HOME, Database, Edits, Shape
from quorumquake.harness.schema.draws import Setting
from quorumquake.harness.schema.session import Servers, Session

COLUMNS: Final = ", ".join(Row._fields)
_LATEST_S: Final = 12.0  # the longest wait of a transaction for its first read


class Stage:
    """The table of an episode, as far as its sessions know it.

    Attributes:
        name: of the table, without its database.
        shape: as TiDB has last shown it.
        pending: what the running changes will do to it.
        rows: the accounts by their IDs, the most recently written last.
        free: values of ``u`` that no row has.
        generated: the IDs that TiDB has generated.
        side: the table that has a part of the rows after an exchange; empty if there is none.
        events: how many ``step``s the jobs have taken; how many ``change``s, ``audit``s and ``commit``s have ended.
        pause_s: the pause of each session of the load between its transactions.
        may_replace: whether the writers may send REPLACE and upserts while partitions change.
        is_over: whether the load should end.
    """

    def __init__(self, servers: Servers, streams: Streams, setting: Setting, name: str) -> None:
        self.servers = servers
        self.streams = streams
        self.setting = setting
        self.name = name
        self.shape: Shape = setting.shape
        self.pending: Edits = {}
        self.rows: dict[int, Row] = {}
        self.free: list[int] = []
        self.generated: set[int] = set()
        self.side = ""
        self.serial = itertools.count(1)
        self.events = Counter[str]()
        self.pause_s = 0.0
        self.may_replace = True
        self.is_over = False
        self._changed = asyncio.Event()
        self._sessions: list[Session] = []

    @property
    def database(self) -> str:
        """The database that has the table."""
        home = self.shape[HOME]
        assert isinstance(home, Database)
        return home.name

    @property
    def table(self) -> str:
        """The full name of the table."""
        return f"{self.database}.{self.name}"

    def session(self, name: str, home: int, *, prepares: bool = False) -> Session:
        """Return a new session, which ``close`` closes."""
        self._sessions.append(Session(self.servers, name, home + self.setting.first_server, prepares=prepares))
        return self._sessions[-1]

    def close(self) -> None:
        """Close all sessions."""
        for session in self._sessions:
            session.close()

    def note(self, event: str) -> None:
        """Count an event, and wake those who wait."""
        self.events[event] += 1
        self._changed.set()
        self._changed = asyncio.Event()

    def end_load(self) -> None:
        """Let each session of the load finish its transaction, and begin no other."""
        self.is_over = True
        self.note("end")

    async def wait(self, holds: Callable[[Counter[str]], bool], most_s: float) -> None:
        """Wait until a condition holds for the events from now on, the load ends, or the time is up."""
        before = self.events.copy()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(most_s):
                while not (self.is_over or holds(self.events - before)):
                    await self._changed.wait()

    async def linger(self, draw: Stream) -> None:
        """Wait for a few steps of a job, or for the end of a change."""
        steps = draw.choice((1, 2, 3, None, None, None))
        await self.wait(lambda since: since["change"] > 0 or since["step"] == steps, _LATEST_S)

    def aim(self, draw: Stream, count: int) -> list[Row]:
        """Draw some accounts, often recently written ones."""
        known = list(self.rows.values())[-draw.choice((8, 30, len(self.rows))) :]
        return draw.sample(known, min(count, len(known)))


def locate(draw: Stream, rows: Sequence[Row]) -> Where:
    """Draw a condition that selects exactly these rows while they are current."""
    ways = [("id",), ("id", "p"), ("id", "p"), ("ver",)]
    if all(row.u is not None and row.u > 0 for row in rows):
        ways += [("u",), ("u", "p")]
    return {name: [getattr(row, name) for row in rows] for name in draw.choice(ways)}


def way_of(where: Where) -> str:
    """Return the name of a read with this condition."""
    return f"a lookup by {' and '.join(where)}"
