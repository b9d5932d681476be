"""Ingests files with new keys into a range of their own, whose regions split, move and merge meanwhile."""

import contextlib
import itertools
from typing import Final

from quorumquake.cluster.api import Faults
from quorumquake.harness.backups.connection import CALL_S, WORK_S, CallFailed, Connection, succeeded
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.records.backups import Found, Ingested
from quorumquake.nemesis.churn import attempt, has_border

TAG: Final = b"qi000000"  # replaces the first bytes of the run's prefix
AFTER_TAG: Final = b"qj"

_PAUSE_S: Final = 2.0
_CHANGE_S: Final = 1.5
_SLOTS: Final = 6  # a request has one key in each of some neighbouring slots, so the files of all requests overlap
_LOST_ONE_IN: Final = 4  # one in so many answers counts as lost, so that the same files are sent again
_LONG: Final = 300  # bytes; such a value goes into a second file, and both must take effect together


class Ingests:
    """Sends one ingest at a time.

    It never uploads the keys of a failed request again, so the checker can judge that request.
    """

    def __init__(self, connection: Connection, draw: Stream) -> None:
        self._connection = connection
        self._prefix = connection.record.prefix
        self._draw = draw
        self._numbers = itertools.count()

    async def run(self) -> None:
        """Ingest one file after another until the main phase is over. A failed request does not end the loop."""
        while await self._connection.goes_on(_PAUSE_S):
            with contextlib.suppress(CallFailed):
                await self.ingest()

    async def ingest(self) -> None:
        """Make one request, and record its outcome. Raises CallFailed unless it succeeds."""
        connection = self._connection
        number = next(self._numbers)
        slots = range(self._draw.below(_SLOTS - 1), _SLOTS)
        values = b"%d" % number, (b"%d" % number).ljust(_LONG, b".")
        pairs = [(self._prefix + b"%d/%d" % (slot, number), values[slot % 2]) for slot in slots]
        asked = [{"key": key, "value": value} for key, value in pairs]
        ts, loses_answer = await connection.timestamp(), self._draw.chance(1, _LOST_ONE_IN)
        reply = await connection.ask("ingest", CALL_S, tag=TAG, ts=ts, pairs=asked, loses_answer=loses_answer)
        outcome = "refused" if reply.refused else "unknown" if reply.error else "ok"
        connection.record.add(Ingested(connection.now(), outcome, connection.record.values(pairs[: reply.count])))
        succeeded(reply)

    async def change_regions(self, faults: Faults) -> None:
        """Split the range, move a replica and merge again, until the main phase is over."""
        border = TAG + self._prefix[len(TAG) :] + b"%d" % (_SLOTS // 2)
        goes_on = self._connection.goes_on
        while await goes_on(_CHANGE_S):
            if has_border(await attempt(faults.split_region(border))):
                for change in (faults.transfer_region, faults.merge_region):
                    if await goes_on(_CHANGE_S):
                        await attempt(change(border))

    async def read(self) -> None:
        """Record what each replica has. Raises CallFailed."""
        connection = self._connection
        reply = await connection.call("replicas", WORK_S, tag=TAG)
        connection.record.add(Found(connection.now(), connection.views(reply.views)))
