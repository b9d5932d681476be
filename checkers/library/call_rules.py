"""The rules for the results, writes and failures of calls, for the facts that ``cluster.tikv.clients.tap`` records."""

# ruff: noqa: D102 (the base class describes the one method of all rules)

from itertools import pairwise
from typing import Annotated, ClassVar, Final, Literal

import msgspec

from quorumquake.checkers.library.breach_rules import AnyBreach
from quorumquake.checkers.library.facts import Facts, Grant
from quorumquake.harness.core.time import LOGICAL_BITS
from quorumquake.harness.records.library import ENOUGH_TRIES, UNRESOLVED_LOCK, WRONG_RESULT, WRONG_WRITE

_NEWEST: Final = 2**63 - 1  # a timestamp from here on means "the newest version", and is no time

Value = str | None  # None: the key is absent
Written = Annotated[list[Value], msgspec.Meta(max_length=1)]  # empty: the transaction has not written the key


class Result(Facts, frozen=True):
    """The facts of a result that the library has returned."""

    accuses: ClassVar[str] = WRONG_RESULT

    def is_wrong(self) -> bool:
        """Return whether no answer of a server justifies the result."""
        raise NotImplementedError

    def judge(self) -> str:
        return self.accuses if self.is_wrong() else ""


class Timestamp(Result, frozen=True, tag="timestamp"):
    """The library has returned the timestamp in ``grant``. Until the library has used the tap, any timestamp passes."""

    grant: Grant
    has_used_tap: bool

    def is_wrong(self) -> bool:
        return self.has_used_tap and self.grant.is_stale


class ReturnedValue(Result, frozen=True, tag="value"):
    """A read or a lock has ``returned`` a value, and the stores had answered ``read`` and ``locked`` for that key."""

    key: str
    returned: Value
    is_lock: bool
    own: Written
    read: list[Value]
    locked: list[Value]
    is_in_empty_range: bool  # of a store's answer to a scan

    def is_wrong(self) -> bool:
        of_snapshot = [*self.read, None] if self.is_in_empty_range else self.read
        answers = self.locked if self.is_lock else [*self.locked, *of_snapshot]
        return self.returned not in (self.own or answers)


class ScanOrder(Result, frozen=True, tag="scan-order"):
    """A scan has returned ``count`` keys. ``keys`` has some of them, in the order in which they must rise."""

    start: str
    end: str
    limit: int
    count: int
    keys: list[str]

    def is_wrong(self) -> bool:
        rise = all(one < other for one, other in pairwise([*self.keys, self.end]))
        return self.count > self.limit or not rise or any(key < self.start for key in self.keys)


class ScanGap(Result, frozen=True, tag="scan-gap"):
    """A scan's result stands for a range with ``key``. The stores have ``shown`` these nearest ranges of keys."""

    start: str
    end: str
    key: str
    shown: list[tuple[str, str]]

    def is_wrong(self) -> bool:
        return self.start <= self.key < self.end and not any(start <= self.key < end for start, end in self.shown)


class Misread(Result, frozen=True, tag="misread"):
    """The library was accused of these breaches at the timestamp of a read."""

    breaches: Annotated[list[AnyBreach], msgspec.Meta(min_length=1)]

    def is_wrong(self) -> bool:
        return any(breach.judge() for breach in self.breaches)


class Write(Facts, frozen=True, tag="write"):
    """What a transaction that may have committed has ``asked`` for a key, and what its library has prewritten."""

    accuses: ClassVar[str] = WRONG_WRITE

    key: str
    asked: Written
    guard: Literal["", "insert", "lock"]  # how the commit must check the key
    sent_as: Literal["", "put", "insert", "delete", "lock", "check"]
    sent: Value
    is_committed: bool

    def judge(self) -> str:
        if self.sent_as in ("put", "insert", "delete"):
            if self.asked != [self.sent]:
                return "changed-write"
            return "dropped-check" if (self.guard, self.sent_as) == ("insert", "put") else ""
        if self.asked:  # a library stops its prewrites at the first error
            return "dropped-write" if self.is_committed or self.sent_as else ""
        return "dropped-check" if self.guard and self.is_committed and not self.sent_as else ""


class End(Facts, frozen=True, tag="end"):
    """A transaction has ended, and the stores' answers prove this ``commit_ts``, unless it is 0."""

    accuses: ClassVar[str] = WRONG_WRITE

    commit_ts: int
    has_called_commit: bool

    def judge(self) -> str:
        return "unasked-commit" if self.commit_ts and not self.has_called_commit else ""


class RawWrite(Facts, frozen=True, tag="raw-write"):
    """A raw write of a key has returned. ``attempts`` counts the requests that may have written the key."""

    accuses: ClassVar[str] = WRONG_WRITE

    key: str
    attempts: int
    is_acknowledged: bool

    def judge(self) -> str:
        return self.accuses if self.is_acknowledged and not self.attempts else ""


class ExpiredLock(Facts, frozen=True, tag="expired-lock"):
    """A call at ``caller_ts`` has failed, after it had met the lock of the transaction at ``start_ts``."""

    accuses: ClassVar[str] = UNRESOLVED_LOCK

    start_ts: int
    kind: str
    lifetime_ms: int
    caller_ts: int
    checked_ts: int  # the highest current_ts of the library's status checks
    began_at: int
    met_at: int
    resolved_at: int  # when a store last decided on the locks of that transaction
    caller_failed_at: int  # when a request last failed for another reason than a lock
    resolver_failed_at: int
    pd_failed_at: int
    unanswered: int  # requests for which the library still waited
    times: int  # that it met the lock after the expiry
    gave_up: bool  # by itself, and not at a time limit or because a fault stopped it

    def judge(self) -> str:
        # A library may wait for a pessimistic lock without a check.
        now = self.checked_ts if self.kind == "pessimistic" else max(self.checked_ts, self.caller_ts)
        is_expired = now < _NEWEST and (now >> LOGICAL_BITS) - (self.start_ts >> LOGICAL_BITS) > self.lifetime_ms
        was_answered = not self.unanswered and self.caller_failed_at <= self.began_at
        is_left = max(self.began_at, self.resolved_at, self.resolver_failed_at, self.pd_failed_at) < self.met_at
        had_chance = self.times >= (1 if self.gave_up else ENOUGH_TRIES)
        return self.accuses if is_expired and was_answered and is_left and had_chance else ""


AnyCall = Timestamp | ReturnedValue | ScanOrder | ScanGap | Misread | Write | End | RawWrite | ExpiredLock
