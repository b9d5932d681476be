"""``Store`` of ``cluster.api`` by a driver. It raises the errors that the driver reports, and does not judge them.

Requests that need no reply are sent together with the next request: the start of a transaction, and the writes of an
optimistic one. So a transaction wakes up the two processes once for each read and once for its commit.
"""

import asyncio
import contextlib
import itertools
import math
import time
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, BinaryIO, Final

from quorumquake.cluster.api import CommitMode, Locks, ReadFrom, errors
from quorumquake.cluster.api.raw import RAW_READS, RAW_SCAN_LIMIT, RawAnswer, RawPair
from quorumquake.cluster.api.requests import DONE_TO_REQUESTS
from quorumquake.cluster.tikv.access import PLAIN, Access
from quorumquake.cluster.tikv.clients.driver import protocol
from quorumquake.cluster.tikv.clients.driver.process import DriverEnded, DriverProcess, Failure
from quorumquake.cluster.tikv.clients.driver.protocol import CALL_TIMEOUT_S, HelloRequest, Reply, Request
from quorumquake.cluster.tikv.clients.driver.transactions import DriverSnapshot, DriverTxn
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import ATTEMPTS, CLIENT_SAID, COMMIT_DEADLINE_US

RESTART_PAUSES_S: Final = (0.0, 0.0, 0.1, 0.2, 0.5, 1.0, 2.0)  # by the number of recent starts
RECENT_S: Final = 30.0
_MESSAGE_LENGTH: Final = 500  # characters of an error that the history keeps


class DriverFailed(errors.Undetermined):
    """The driver crashed, hung or broke the protocol while this operation was open."""

    word = "driver-failure"

    def __init__(self, failure: Failure) -> None:
        super().__init__(failure.how)
        self.failure = failure


class DriverStores:
    """All clients of this process. They share one driver, which starts at the first request, and again if it ends.

    Args:
        command: the driver's program and its arguments.
        addresses: PD's addresses.
        txn_timeout_s: the time limit of a transaction; None: each of its requests may take ``CALL_TIMEOUT_S``.
        access: the certificates and the keyspace.
    """

    reply_type: type[Reply] = Reply

    def __init__(
        self,
        command: Sequence[str],
        addresses: Sequence[str],
        txn_timeout_s: float | None = None,
        access: Access = PLAIN,
    ) -> None:
        self._command = command
        self._access = access
        self.txn_timeout_s = txn_timeout_s
        self.numbers = itertools.count(2)  # of requests, clients and transactions; ``hello`` has 1
        self.pd_addresses: Sequence[str] = list(addresses)
        self.log: BinaryIO | None = None  # see ``DriverProcess``
        self._process: DriverProcess | None = None
        self._starts: deque[float] = deque(maxlen=len(RESTART_PAUSES_S) - 1)
        self._failures: deque[Failure] = deque(maxlen=100)

    def open(self, before_commit: Callable[[], None] = lambda: None) -> DriverStore:
        """Return a new client. It calls ``before_commit`` right before it sends a commit."""
        return (DriverRawStore if self._access.raw else DriverStore)(self, before_commit)

    def process(self) -> DriverProcess:
        """Return the shared driver; start one if none is running."""
        if self._process is None or self._process.has_ended:
            self._process = DriverProcess(
                self._command, self._prepare_start, self.log, self._failures.append, self.reply_type
            )
        return self._process

    async def _prepare_start(self) -> HelloRequest:
        recent = sum(time.monotonic() - started < RECENT_S for started in self._starts)
        self._starts.append(time.monotonic())
        await asyncio.sleep(RESTART_PAUSES_S[recent])
        return protocol.hello_request(await self.find_addresses(), self._access)

    async def find_addresses(self) -> Sequence[str]:
        """Return the addresses of PD for a driver that starts now. A subclass may raise a StoreError."""
        return self.pd_addresses

    def take_failures(self) -> list[Failure]:
        """Return the driver's failures since the last call, also those that no operation has waited for."""
        failures = list(self._failures)
        self._failures.clear()
        return failures

    def error_without_reply(self, request: Request, ended: DriverEnded) -> errors.StoreError:
        """Return the error of a request whose driver has ended, perhaps after it has carried out the request."""
        if ended.failure is not None:
            return DriverFailed(ended.failure)
        may_happen = request.op == protocol.COMMIT or request.op.startswith(protocol.RAW)
        return (errors.Undetermined if may_happen else errors.UnavailableBeforeCommit)(str(ended))

    async def close(self) -> None:
        """Kill the driver."""
        if self._process is not None:
            self._process.close()


class DriverStore:
    """A client of the driver's library. See ``cluster.api.Store``."""

    def __init__(self, stores: DriverStores, before_commit: Callable[[], None]) -> None:
        self.stores = stores
        self.before_commit = before_commit
        self.pd_addresses = stores.pd_addresses
        self.number = next(stores.numbers)
        self.active: set[DriverTxn] = set()
        self._used: DriverProcess | None = None
        self._deadline = math.inf  # by the monotonic clock

    def process(self) -> DriverProcess:
        """Return the running driver, and remember it for ``close``."""
        self._used = self.stores.process()
        return self._used

    async def begin(
        self, locks: Locks, commit: CommitMode = "two-phase", read_from: ReadFrom = "leader", *, fair: bool = False
    ) -> DriverTxn:
        """Start a transaction at a new timestamp, with fair locking if ``fair``. Its first request raises any error."""
        if read_from == "stale":
            raise UsageError("a transaction cannot read stale data: use a snapshot")
        if (locks, commit) == ("pessimistic", "pipelined"):  # client-go would panic
            commit = "two-phase"
        return DriverTxn(self, locks, commit, read_from, fair=fair)

    async def snapshot(self, ts: int, read_from: ReadFrom = "leader") -> DriverSnapshot:
        """Return a snapshot at ``ts``, without a request."""
        return DriverSnapshot(self, ts, read_from)

    async def current_timestamp(self) -> int:
        """Get a new timestamp from the TSO."""
        return (await self.ask(protocol.TIMESTAMP)).ts

    def give_up_after(self, seconds: float | None) -> None:
        """Shorten the time limits of the next requests, so that they end after so many seconds; None ends that."""
        self._deadline = math.inf if seconds is None else time.monotonic() + seconds

    async def close(self) -> None:
        """Roll back all active transactions, and close the connections."""
        for txn in list(self.active):
            txn.end()
        if self._used is not None and not self._used.has_ended:
            with contextlib.suppress(errors.StoreError):
                await self.call(self._used, self.request(protocol.CLOSE, timeout_s=protocol.ROLLBACK_TIMEOUT_S))

    # For transactions, snapshots and subclasses.

    def call_timeout_s(self) -> float:
        """Return the time limit of a request that is sent now; 0 if the deadline has passed."""
        return max(min(CALL_TIMEOUT_S, self._deadline - time.monotonic()), 0.0)

    def request(
        self, op: str, txn: int = 0, timeout_s: float = CALL_TIMEOUT_S, kind: type[Request] = Request, **fields: Any
    ) -> Request:
        """Build a request of this client with a new id, without sending it."""
        return kind(op, next(self.stores.numbers), self.number, txn, int(timeout_s * 1000) or 1, **fields)

    def ask(self, op: str, **fields: Any) -> Awaitable[Reply]:
        """Send a request that belongs to no transaction, and return its reply. Raises as ``call`` does."""
        fields.setdefault("timeout_s", self.call_timeout_s())
        return self.call(self.process(), self.request(op, **fields))

    async def call(self, driver: DriverProcess, request: Request, txn: DriverTxn | None = None) -> Reply:
        """Send a request and return the reply. ``txn`` learns its start_ts from it, also with an error.

        Raises:
            StoreError: the driver reported it, or has ended.
        """
        try:
            reply = await driver.call(request)
        except DriverEnded as ended:
            raise self.stores.error_without_reply(request, ended) from None
        if txn is not None and reply.start_ts:
            txn.start_ts = reply.start_ts
        if reply.faults:
            DONE_TO_REQUESTS.get([]).extend(reply.faults)
        if reply.error:
            raise _error_of(reply, (await driver.greeted()).title)
        return reply


class DriverRawStore(DriverStore):
    """A client of RawKV, see ``cluster.api.raw.RawStore``."""

    async def raw(self, call: str, pairs: Sequence[RawPair], limit: int = RAW_SCAN_LIMIT) -> RawAnswer:
        """Make the RawKV call named ``call``; return the resulting pairs, and the attempts if they are counted."""
        op = protocol.RAW + call
        keys = [key for key, _ in pairs]
        if call == "scan":
            reply = await self.ask(op, start=keys[0], end=keys[1], limit=limit)
            return RawAnswer(list(zip(reply.keys, reply.values, strict=True)), [])
        if call in RAW_READS:
            reply = await self.ask(op, keys=keys)
            return RawAnswer(list(zip(keys, reply.values, strict=True)), [])
        self.before_commit()
        if call == "cas":
            (key, expected), (_, new) = pairs
            reply = await self.ask(op, keys=[key], values=[new], expected=expected)
            return RawAnswer([] if reply.swapped else [(key, reply.values[0])], reply.attempts)
        reply = await self.ask(op, keys=keys, values=[value for _, value in pairs if value is not None])
        return RawAnswer([], reply.attempts)


def _error_of(reply: Reply, library: str) -> errors.StoreError:
    """Return the exception for a reply that reports an error.

    Its ``notes`` have the library's own error, the expired commit deadline and the attempts, if the reply has them.
    """
    error = protocol.ERRORS[reply.error](reply.message[:_MESSAGE_LENGTH])
    notes: dict[str, Any] = {}
    if reply.said:
        notes[CLIENT_SAID] = {"library": library, "error": reply.said}
    if reply.expired_us:
        notes[COMMIT_DEADLINE_US] = reply.expired_us
    if reply.attempts:
        notes[ATTEMPTS] = reply.attempts
    error.notes = notes
    return error
