"""Questions to the tap between a driver and the cluster. ``cluster/go/tap`` answers them."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Literal

import msgspec

from quorumquake.cluster.api import CommitMode, ReadSource, errors
from quorumquake.cluster.tikv.clients.tap.facts import Accusation
from quorumquake.harness.records.library import (
    BREACHES_OF_READS,
    NOTED_MISTAKES,
    PROTOCOL_BREACH,
    TAP_FAILURE,
    UNWATCHED,
    WRONG_RESULT,
    Mistake,
    harm_of,
)
from quorumquake.harness.system.aio import shield


class ScannedRange(msgspec.Struct):
    """A store's answer that ``start <= key < end`` holds exactly these pairs. An empty ``end`` is no bound."""

    start: bytes = b""
    end: bytes = b""
    pairs: list[tuple[bytes, bytes | None]] = []


class ExpiredLock(msgspec.Struct):
    """An expired lock that a failed call has met so many ``times``, although the stores answered all its requests."""

    key: bytes
    start_ts: int
    kind: str
    expired_ms: int = 0
    times: int = 0
    facts: dict[str, Any] = {}


class Breach(msgspec.Struct):
    """A request that broke a rule of the commit protocol, and may have harmed the transaction at ``start_ts``."""

    kind: str
    text: str
    start_ts: int
    facts: dict[str, Any]

    def as_mistake(self) -> Mistake:
        """Return the breach as a note of an operation."""
        text = f"{self.text}, in transaction {self.start_ts}"
        return Mistake(PROTOCOL_BREACH, self.kind, text, harm_of(self.kind), self.start_ts, facts=self.facts)


class TapReport(msgspec.Struct):
    """An answer of the tap. The defaults prove nothing."""

    mark: int = 0  # the tap's clock; a question with this ``since`` is about what happens later
    breaches: list[Breach] = []  # of all transactions, since the last report
    addresses: list[str] = []  # at which the driver reaches PD
    seen: bool = False  # whether such a request has passed
    complete: bool = False  # whether the tap still knows all that has passed
    reads: list[tuple[bytes, bytes | None]] = []
    locked: list[tuple[bytes, bytes | None]] = []  # the values that came with pessimistic locks
    scans: list[ScannedRange] = []
    sources: list[ReadSource] = []
    for_update_ts: int = 0
    expired_lock: ExpiredLock | None = None
    writes: list[tuple[bytes, str, bytes | None]] = []  # the key, the kind and the value of each prewritten mutation
    may_commit: bool = True  # if not, the tap refuses all that could still commit the transaction
    commit_ts: int = 0
    mode: CommitMode | Literal[""] = ""
    attempts: list[int] = []  # for each key of a raw write
    grant: dict[str, Any] = {}  # the facts about a timestamp that was not seen


class WrongResult(errors.StoreError):
    """The library returned what the cluster had not answered. The operation fails, so that no checker believes it."""

    definite = True
    word = WRONG_RESULT


def note_mistake(mistake: Mistake) -> None:
    """Add a mistake to the notes of this task's operation, unless they have it."""
    noted = NOTED_MISTAKES.get()
    if noted is not None and mistake not in noted:
        noted.append(mistake)


def reject_result(call: str, wrong: Accusation) -> WrongResult:
    """Note that a call of the library had a wrong result, and return the error that replaces this result."""
    note_mistake(Mistake(WRONG_RESULT, call, wrong.text, facts=wrong.facts))
    return WrongResult(wrong.text)


class Tap:
    """The tap of one client process.

    Args:
        exchange: sends an encoded question and returns the encoded answer; None if the run has no tap.
        take_failures: returns the failures of the driver since its last call.
        resolve_lock: lets the pinned client-go resolve the expired lock of a key, without waiting for it.

    Attributes:
        has_failed: whether the tap has ended, and with it all that it knew.
        is_used: whether the driver has reported a timestamp that passed the tap. Until then it may bypass the tap,
            so a missing request proves nothing.
        misread: the facts of the breaches of reads, by their timestamp.
        unnoted: mistakes that wait for an operation to note them.
    """

    def __init__(
        self,
        exchange: Callable[[bytes], Awaitable[bytes]] | None,
        take_failures: Callable[[], Iterable[Mistake]],
        resolve_lock: Callable[[bytes], None],
    ) -> None:
        self._exchange = exchange
        self._take_failures = take_failures
        self.resolve_lock = resolve_lock
        self.unnoted: list[Mistake] = []
        self.exists = exchange is not None
        self.has_failed = False
        self.is_used = False
        self.misread: dict[int, list[dict[str, Any]]] = {}

    async def ask(self, about: str, **question: Any) -> TapReport:
        """Return the tap's answer, and note all new mistakes. The answer is empty without a working tap."""
        report = TapReport()
        if self.exists:  # the tap reports each breach once, so a cancellation must not lose the answer
            report = await shield(asyncio.ensure_future(self._receive({"ask": about, **question})))
        if not self.has_failed:  # otherwise the driver may have failed because of us
            self.unnoted += self._take_failures()
        if NOTED_MISTAKES.get() is not None:
            while self.unnoted:
                note_mistake(self.unnoted.pop(0))
        return report

    async def _receive(self, question: dict[str, Any]) -> TapReport:
        assert self._exchange is not None
        try:
            report = msgspec.msgpack.decode(await self._exchange(msgspec.msgpack.encode(question)), type=TapReport)
        except (errors.StoreError, msgspec.DecodeError) as error:
            self.has_failed = True
            self.unnoted.append(Mistake(TAP_FAILURE, "ended", str(error)))
            return TapReport()
        self.unnoted += [breach.as_mistake() for breach in report.breaches]
        for breach in report.breaches:
            if breach.kind in BREACHES_OF_READS:
                self.misread.setdefault(breach.start_ts, []).append(breach.facts)
        return report

    def proves(self, report: TapReport) -> bool:
        """Return whether a report has all requests of its call. If it may not, note that the call went unwatched."""
        if report.complete and (report.seen or self.is_used):
            return True
        self.note_unwatched()
        return False

    def note_unwatched(self) -> None:
        """Note that the tap, if the run has one, cannot confirm a result."""
        if self.exists:
            note_mistake(
                Mistake(UNWATCHED, "result", "some results could not be compared with what the client proxy saw")
            )

    async def confirm_timestamp(self, ts: int, since: int) -> None:
        """Raise WrongResult if PD has not given this timestamp to the library after the mark ``since``."""
        report = await self.ask("timestamp", ts=ts, since=since)
        self.is_used |= report.seen
        if not report.seen and self.proves(report):
            text = f"the library used the timestamp {ts}, which was not a new one from PD"
            facts = {"rule": "timestamp", "grant": report.grant, "has_used_tap": self.is_used}
            raise reject_result("timestamp", Accusation(text, facts))
