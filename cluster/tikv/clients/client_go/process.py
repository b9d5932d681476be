"""The process in which client-go runs, as seen from the process that uses it: requests and their replies.

``program/protocol.go`` is the other side.
"""

from __future__ import annotations

import asyncio
import socket
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import BinaryIO, Final

import msgspec

from quorumquake.cluster.api import ReadSource
from quorumquake.cluster.api.requests import RequestFault
from quorumquake.cluster.hosts.tunnels import go_environment
from quorumquake.cluster.tikv.access import PLAIN, Access
from quorumquake.harness.system.aio import Framed

# The operations of a request.
BEGIN, GET, BATCH_GET, SCAN, LOCK, COMMIT, ROLLBACK, TIMESTAMP, CLOSE = range(9)
COLLECT_GARBAGE, COUNT_OLD_VERSIONS, COMPACT, READ_REPLICA, SCAN_REVERSE = range(9, 14)
DISTURB, HOLD, RESOLVE_LOCKS, RAW, FIND_SAFE_REPLICA, READ_SAFE_REPLICA, SWEEP_LOCKS = range(14, 21)
SUBSCRIBE, RECEIVE, UNSUBSCRIBE, RESOLVE_EXPIRED, HOLD_GARBAGE, HIGHEST_SAFE_POINT = range(21, 27)

# The kinds of writes.
PUT, INSERT, DELETE = range(3)

# The modes of a transaction or a snapshot.
PESSIMISTIC: Final = 1
ASYNC_COMMIT: Final = 2
ONE_PHASE: Final = 4
FOLLOWER: Final = 8
STALE: Final = 16
PIPELINED: Final = 32
FAIR: Final = 64


class GoRequest(msgspec.Struct, array_like=True):
    """What client-go is asked to do. It buffers the ``writes`` first.

    Attributes:
        id: the number of the reply; 0: none is wanted.
        operation: the code of the operation, such as ``GET`` or ``COMMIT``.
        client: the number of the logical client.
        txn: the number of the transaction or the subscription; 0: read from the snapshot at ``ts``.
        timeout_ms: the time limit.
        flags: the modes of the transaction or the snapshot.
        ts: the timestamp of the snapshot, the safe point, the checkpoint, or the seed of the faults.
        limit: how many keys to scan; for ``READ_REPLICA`` the number of the replica; for ``COMMIT`` a deadline, in
            percent of the usual duration of a commit; for ``RAW`` the position of the call in ``RAW_CALLS``; for
            ``HOLD_GARBAGE`` the seconds.
        keys: the keys to read or lock; for a scan its start and its end.
        writes: kind, key and value of each write.
    """

    id: int
    operation: int
    client: int
    txn: int
    timeout_ms: int
    flags: int = 0
    ts: int = 0
    limit: int = 0
    keys: Sequence[bytes] = ()
    writes: Sequence[tuple[int, bytes, bytes]] = ()


class GoReply(msgspec.Struct, array_like=True):
    """The answer to a request.

    Attributes:
        id: the number of the request.
        word: the word of an error in ``cluster.api.errors``; empty: success.
        message: the text of the error.
        start_ts: the start timestamp of the transaction.
        for_update_ts: the timestamp at which a lock was granted, otherwise 0.
        commit_ts: of a commit, 0 if nothing was written; for ``TIMESTAMP`` the timestamp, for ``COLLECT_GARBAGE`` the
            safe point, for ``COUNT_OLD_VERSIONS`` their number, for ``COMPACT`` that of the stores, for ``HOLD``
            that of the held requests, for ``RESOLVE_LOCKS`` that of the locks, for ``FIND_SAFE_REPLICA`` the safe
            timestamp, for ``SUBSCRIBE`` the region, for ``HOLD_GARBAGE`` and ``HIGHEST_SAFE_POINT`` a safe point.
        mode: how client-go has committed the transaction.
        values: of the keys; of a scan or ``RAW``, keys and values in turn; of ``DISTURB``, faults and counts.
        sources: who answered the reads, one for each request to TiKV; for ``READ_REPLICA`` one for each key.
        said: the error by which client-go denied a commit that may have happened; otherwise empty.
        expired_us: the deadline of a commit in microseconds, if it has ended the commit; otherwise 0.
        faults: what was done to its requests to TiKV; for ``DISTURB`` those that no other reply has.
        attempts: for each key of a raw write, how many requests may have written it.
    """

    id: int
    word: str
    message: str
    start_ts: int
    for_update_ts: int
    commit_ts: int
    mode: str
    values: list[bytes | None]
    sources: list[ReadSource]
    said: str
    expired_us: int
    faults: list[RequestFault]
    attempts: list[int]


class ClientGoEnded(ConnectionError):
    """The process of client-go ended before it replied."""


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(list[GoReply]).decode


class GoProcess(Framed):
    """A child process that runs client-go. It ends with its parent, and logs to the parent's standard error.

    Args:
        program: the path of the program.
        addresses: PD's addresses.
        routes: ``SERVER=PROXY`` for each server that is reached through a proxy.
        access: the certificates and the keyspace.
        log: a file that gets the log instead of the standard error.
    """

    def __init__(
        self,
        program: Path,
        addresses: Sequence[str],
        routes: Sequence[str] = (),
        access: Access = PLAIN,
        log: BinaryIO | None = None,
    ) -> None:
        super().__init__(lambda requests: b"".join(map(_encode, requests)), _decode, self._pass_on)
        here, there = socket.socketpair()
        with there:
            command = [program, *access.words(), ",".join(addresses), *routes]
            environment = go_environment(addresses[0])
            self._process = subprocess.Popen(command, stdin=there.fileno(), stderr=log, env=environment)  # noqa: S603
        self._waiting: dict[int, asyncio.Future[GoReply]] = {}
        self.has_ended = False
        self._connecting = self._loop.create_task(self._loop.create_unix_connection(lambda: self, sock=here))

    @property
    def pid(self) -> int:
        """Its process id."""
        return self._process.pid

    def call(self, request: GoRequest) -> asyncio.Future[GoReply]:
        """Send a request. The future raises ``ClientGoEnded`` if there will be no reply."""
        reply: asyncio.Future[GoReply] = self._loop.create_future()
        if self.has_ended:
            reply.set_exception(ClientGoEnded("client-go has ended"))
        else:
            self._waiting[request.id] = reply
            self.send(request)
        return reply

    def close(self) -> None:
        """Kill the process."""
        self._process.kill()
        self._process.wait()

    def _pass_on(self, reply: GoReply) -> None:
        if not (future := self._waiting.pop(reply.id)).done():  # its caller was not cancelled
            future.set_result(reply)

    def connection_lost(self, exc: Exception | None) -> None:
        """End all requests that wait for a reply."""
        del exc
        self.has_ended = True
        self.close()
        waiting, self._waiting = self._waiting, {}
        for future in waiting.values():
            if not future.done():
                future.set_exception(ClientGoEnded(f"client-go has ended ({self._process.returncode})"))
                future.exception()  # prevents a warning if nothing awaits the future
