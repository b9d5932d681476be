"""Records the steps of a recovery with their times and commands."""

import contextlib
from collections.abc import Callable, Iterator
from typing import Any

from quorumquake.cluster.tikv.clients.client_go.backups import BackupReply
from quorumquake.cluster.tikv.clients.client_go.numbered_calls import NumberedCalls
from quorumquake.cluster.tikv.pd.api import PdError
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.text import lower_first, printable
from quorumquake.harness.core.time import Clock
from quorumquake.harness.records.drill.disaster_entries import Done
from quorumquake.harness.records.drill.entries import Entry


class BrokenPromise(Exception):
    """The servers have not done their part of a step. The text says what is missing, as a phrase."""


class Abandoned(Exception):
    """A step has failed, and the recovery ends. The text says why, as a phrase."""


class Runbook:
    """Times and records the steps of a recovery. It calls ``say`` with a line for the user when a step begins."""

    def __init__(self, clock: Clock, record: Callable[[Entry], None], say: Callable[[str], None]) -> None:
        self._clock = clock
        self._record = record
        self._say = say

    @contextlib.contextmanager
    def step(self, what: str, command: str = "", source: str = "") -> Iterator[None]:
        """Time the block as a step. ``source`` is PingCAP's procedure, if there is one. Raises Abandoned."""
        since = self._clock.now()
        self._say(f"recovery: {lower_first(what)}")
        try:
            yield
        except (BrokenPromise, EnvironmentFailure, PdError) as error:
            why = printable(" ".join(str(error).split()), 400)
            self._record(Done(self._clock.now(), since, what, command, source, why, isinstance(error, BrokenPromise)))
            raise Abandoned(f"the recovery could not {lower_first(what)}: {why}") from None
        self._record(Done(self._clock.now(), since, what, command, source))


async def call(process: NumberedCalls[BackupReply], op: str, limit_s: float, **fields: Any) -> BackupReply:
    """Return the reply of the Go program to a request. Raises EnvironmentFailure."""
    reply = await process.ask(op, limit_s, **fields)
    if reply.error:
        raise EnvironmentFailure(reply.error)
    return reply
