"""``Store`` of ``cluster.api`` by a driver whose word is no proof, with or without a tap that watches it."""

from collections.abc import Callable, Sequence
from functools import partial
from itertools import zip_longest
from typing import Any

from quorumquake.cluster.api import CommitMode, Locks, ReadFrom, errors
from quorumquake.cluster.api.layer import Layer
from quorumquake.cluster.api.raw import RAW_READS, RAW_SCAN_LIMIT, RawAnswer, RawPair
from quorumquake.cluster.tikv.access import PLAIN, Access
from quorumquake.cluster.tikv.clients.client_go.protocol import GoReply
from quorumquake.cluster.tikv.clients.client_go.store import GoRawStore, GoStore, GoStores
from quorumquake.cluster.tikv.clients.driver.group import PANIC
from quorumquake.cluster.tikv.clients.driver.process import DriverProcess, Failure
from quorumquake.cluster.tikv.clients.driver.protocol import SENDING_BOUND_S
from quorumquake.cluster.tikv.clients.driver.store import DriverStore, DriverStores
from quorumquake.cluster.tikv.clients.tap.audit import Answers, quoted
from quorumquake.cluster.tikv.clients.tap.facts import Accusation, key_fact
from quorumquake.cluster.tikv.clients.tap.questions import Tap, TapReport, note_mistake, reject_result
from quorumquake.cluster.tikv.clients.tap.transactions import WatchedReads, WatchedTxn
from quorumquake.harness.core.op import ATTEMPTS
from quorumquake.harness.records.library import DRIVER_FAILURE, NOTED_MISTAKES, WRONG_WRITE, Mistake


class WatchedStores(DriverStores):
    """All clients of this process that use a driver.

    Args:
        command, addresses, txn_timeout_s, access: see ``DriverStores``.
        go: the pinned client-go, in whose process the tap runs; None: there is no tap.
    """

    def __init__(
        self,
        command: Sequence[str],
        addresses: Sequence[str],
        txn_timeout_s: float | None = None,
        access: Access = PLAIN,
        go: GoStores | None = None,
    ) -> None:
        super().__init__(command, addresses, txn_timeout_s, access)
        self._go = go.open() if go else None
        self._tap: Tap | None = None

    def open(self, before_commit: Callable[[], None] = lambda: None) -> Any:
        """Return a new ``WatchedStore``. It calls ``before_commit`` right before it sends a commit."""
        return (WatchedRawStore if self._access.raw else WatchedStore)(self._open_plain(before_commit), self)

    def _open_plain(self, before_commit: Callable[[], None]) -> DriverStore:
        return super().open(before_commit)

    async def watch(self) -> tuple[Tap, TapReport]:
        """Return the tap, and a report with its present mark. Raise a definite error if the tap has failed."""
        tap = self._tap
        if tap is None or tap.has_failed:
            exchange = partial(_exchange, self._go, self._go.process()) if self._go else None
            ended, tap = tap, Tap(exchange, lambda: map(_as_mistake, self.take_failures()), self._resolve_lock)
            self._tap = tap
            if ended is not None:
                tap.unnoted = ended.unnoted
                self.take_failures()
                await self.close()  # the driver has the addresses of the old tap
        report = await tap.ask("open", linger_ms=int(SENDING_BOUND_S * 1000))
        if tap.has_failed:
            raise errors.UnavailableBeforeCommit("the client proxy of quorumquake has failed")
        return tap, report

    def _resolve_lock(self, key: bytes) -> None:
        assert self._go is not None  # only its tap reports locks
        request = self._go.request("resolve-expired", start=key, end=key + b"\0")
        request.id = 0  # if it fails, the next operation that meets the lock asks again
        self._go.process().send(request)

    async def find_addresses(self) -> Sequence[str]:
        """Return the addresses at which the driver reaches PD: those of the tap, if there is one."""
        NOTED_MISTAKES.set(None)  # this task outlives the operation that has started it
        _, report = await self.watch()
        return report.addresses or self.pd_addresses


class WatchedGoStores(WatchedStores):
    """The clients of our Go program as built against a checkout. They also control its own faults of requests."""

    reply_type = GoReply

    def _open_plain(self, before_commit: Callable[[], None]) -> DriverStore:
        return (GoRawStore if self._access.raw else GoStore)(self, before_commit)


async def _exchange(go: GoStore, process: DriverProcess, question: bytes) -> bytes:
    """Ask the tap in this very process: a new one would deny all that has passed the old one."""
    reply = await go.call(process, go.request("wire", keys=[question]))
    return reply.values[0] or b""


def _as_mistake(failure: Failure) -> Mistake:
    """Return the note of a failure. Its text has the cause of a crash, for grouping and for ``--known``."""
    lines = failure.last_lines
    text = failure.how
    if failure.kind == "crash" and lines:
        cause = PANIC.search("\n".join(lines))
        text += f": {' '.join(cause[0].splitlines()) if cause else lines[-1]}"
    return Mistake(DRIVER_FAILURE, failure.kind, text, lines=lines)


class WatchedStore(Layer):
    """A client of the driver's library. See ``cluster.api.Store``."""

    def __init__(self, inner: DriverStore, stores: WatchedStores) -> None:
        super().__init__(inner)
        self._stores = stores

    async def begin(
        self, locks: Locks, commit: CommitMode = "two-phase", read_from: ReadFrom = "leader", *, fair: bool = False
    ) -> WatchedTxn:
        """Start a transaction at a new timestamp."""
        tap, now = await self._stores.watch()
        txn = await self.inner.begin(locks, commit, read_from, fair=fair)
        title = partial(_title_of, self._stores.process())
        return WatchedTxn(txn, tap, now.mark, title, is_pessimistic=locks == "pessimistic")

    async def snapshot(self, ts: int, read_from: ReadFrom = "leader") -> WatchedReads:
        """Return a snapshot at ``ts``."""
        tap, now = await self._stores.watch()
        return WatchedReads(await self.inner.snapshot(ts, read_from), tap, now.mark)

    async def current_timestamp(self) -> int:
        """Get a new timestamp from the TSO."""
        tap, now = await self._stores.watch()
        try:
            ts = await self.inner.current_timestamp()
        except errors.StoreError:
            await tap.ask("breaches")  # notes a failure of the driver
            raise
        await tap.confirm_timestamp(ts, now.mark)
        return ts


def _title_of(driver: DriverProcess) -> str:
    return driver.hello.title if driver.hello else "the library"


class WatchedRawStore(WatchedStore):
    """A client of RawKV, see ``cluster.api.raw.RawStore``."""

    async def raw(self, call: str, pairs: Sequence[RawPair], limit: int = RAW_SCAN_LIMIT) -> RawAnswer:
        """Make the RawKV call named ``call``; return the resulting pairs, and the write attempts for each key."""
        tap, now = await self._stores.watch()
        is_write = call not in RAW_READS
        sent = {"scan": [], "cas": pairs[1:]}.get(call, pairs)
        keys, values = [key for key, _ in sent], [value for _, value in sent]
        ask = partial(tap.ask, "raw", since=now.mark, call="write" if is_write else "read", keys=keys, values=values)
        try:
            answer = await self.inner.raw(call, pairs, limit)
        except errors.StoreError as error:
            report = await ask()
            if is_write and report.seen and report.complete:  # nothing keeps the library from sending it once more
                attempts = _most_attempts(report.attempts, error.notes.get(ATTEMPTS, ()))
                error.notes = {ATTEMPTS: [each + 1 for each in attempts]}
            elif is_write:
                error.notes = {}
            raise
        report = await ask()
        tap.is_used |= report.seen
        if not tap.proves(report):
            return RawAnswer(answer.pairs, answer.attempts or [1] * len(keys))
        if wrong := _check_raw(call, pairs, limit, answer, report):
            raise reject_result(f"raw-{call}", wrong)
        if is_write and not answer.pairs and 0 in report.attempts:
            key = keys[report.attempts.index(0)]
            text = f"the library acknowledged a write of {quoted(key)} that no store took"
            facts = {"rule": "raw-write", "key": key_fact(key), "attempts": 0, "is_acknowledged": True}
            note_mistake(Mistake(WRONG_WRITE, f"raw-{call}", text, "corrupt", facts=facts))  # perhaps another value
            raise errors.Undetermined(text)
        return RawAnswer(answer.pairs, _most_attempts(report.attempts, answer.attempts))


def _most_attempts(at_tap: Sequence[int], of_driver: Sequence[int]) -> list[int]:
    """Return the higher count for each key. Our Go program also counts the requests that it still holds back."""
    return [max(counts) for counts in zip_longest(at_tap, of_driver[: len(at_tap)], fillvalue=0)]


def _check_raw(
    call: str, pairs: Sequence[RawPair], limit: int, answer: RawAnswer, report: TapReport
) -> Accusation | None:
    """Return what is wrong with the pairs that a raw call has returned; None if nothing is."""
    answers = Answers()
    answers.add(report)
    if call == "scan":
        return answers.check_scan(pairs[0][0], pairs[1][0], limit, answer.pairs)
    return answers.check_values(answer.pairs)
