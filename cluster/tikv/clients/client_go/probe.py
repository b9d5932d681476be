"""The Go process that sends the requests of probes, and its messages: see ``program/probe``."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from asyncio.subprocess import PIPE, Process
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any, BinaryIO, Final

import msgspec

from quorumquake.cluster.api.probes import MetLock, Outcome
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.probes import LockState, ReplicaRecords

_GRACE_S: Final = 60.0  # the program keeps each limit itself, unless it gets no processor
_LINE_BYTES: Final = 2**30  # the records of a replica are one line


class RegionView(msgspec.Struct, frozen=True):
    """A ``Route`` with ids instead of the names of stores."""

    id: int
    epoch: tuple[int, int]
    leader: int
    peers: dict[int, int]
    voters: list[list[int]]
    start: bytes = b""
    end: bytes = b""
    lags: bool = False


class StoreView(msgspec.Struct, frozen=True):
    """A store that is no tombstone."""

    id: int
    address: str
    status_address: str


class MemberView(msgspec.Struct, frozen=True):
    """What the etcd inside a member of PD says of itself."""

    id: int
    term: int
    committed: int
    applied: int


class ProbeReply(msgspec.Struct, frozen=True):
    """The reply to any request. ``leader`` is the id of a store or of a member of PD, or 0."""

    outcome: Outcome
    error: str = ""
    id: int = 0
    leader: int = 0
    ts: int = 0
    lock: MetLock | None = None
    lock_state: LockState = "untried"
    regions: list[RegionView] = []
    stores: list[StoreView] = []
    member: MemberView | None = None
    records: ReplicaRecords | None = None


class ProbeProcess:
    """Matches replies to requests. A request that is cancelled still runs to its end, so it releases its lock."""

    def __init__(self, process: Process) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        self._requests = process.stdin
        self._replies = process.stdout
        self._numbers = itertools.count(1)
        self._waiting: dict[int, asyncio.Future[ProbeReply | None]] = {}
        self._failure = ""

    def send(self, **fields: Any) -> None:
        """Write one line."""
        self._requests.write(msgspec.json.encode(fields) + b"\n")

    async def ask(self, op: str, limit_s: float, **fields: Any) -> ProbeReply:
        """Return the reply to a request. Raise an EnvironmentFailure if the program gives none."""
        if self._failure:
            raise EnvironmentFailure(self._failure)
        number = next(self._numbers)
        self._waiting[number] = asyncio.get_running_loop().create_future()
        try:
            self.send(id=number, op=op, limit_ms=max(1, round(limit_s * 1000)), **fields)
            async with asyncio.timeout(limit_s + _GRACE_S):
                reply = await self._waiting[number]
        except TimeoutError:
            raise EnvironmentFailure(f"the program of the probes has not answered for {_GRACE_S:g} s") from None
        finally:
            del self._waiting[number]
        if reply is None:
            raise EnvironmentFailure(self._failure)
        return reply

    async def read_replies(self) -> None:
        """Deliver replies until the program ends. Then fail all requests."""
        decoder = msgspec.json.Decoder(ProbeReply)
        try:
            async for line in self._replies:
                reply = decoder.decode(line)
                self._deliver(reply.id, reply)
        except (msgspec.DecodeError, ValueError) as error:
            self._failure = f"the program of the probes has sent a malformed reply: {error}"
        finally:
            self._failure = self._failure or "the program of the probes has ended: see the log of the clients"
            for number in self._waiting:
                self._deliver(number, None)

    def _deliver(self, number: int, reply: ProbeReply | None) -> None:
        if (waiter := self._waiting.get(number)) and not waiter.done():
            waiter.set_result(reply)


@contextlib.asynccontextmanager
async def probe_process(
    command: Sequence[str], environment: Mapping[str, str] | None = None, log: BinaryIO | None = None
) -> AsyncIterator[ProbeProcess]:
    """Run the program until the block ends. Ctrl-C does not reach it, so the probes can go on during the healing."""
    try:
        child = await asyncio.create_subprocess_exec(
            *command, stdin=PIPE, stdout=PIPE, stderr=log, env=environment, limit=_LINE_BYTES, start_new_session=True
        )
    except OSError as error:
        raise EnvironmentFailure(f"the program of the probes cannot start: {error}") from None
    process = ProbeProcess(child)
    reader = asyncio.create_task(process.read_replies())
    try:
        yield process
    finally:
        with contextlib.suppress(ProcessLookupError):
            child.kill()
        await reader
        await child.wait()
