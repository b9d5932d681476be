"""What the operation ``settle`` records: the regions and locks that did not come to rest after the faults."""

from typing import Final, Literal

import msgspec

# A late or repeated request can create a lock again after a resolve, but only once, and ours arrive within 5 s. So a
# lock counts as stuck only if it survives this many resolves in a row, over this time.
STUCK_RESOLVES: Final = 5
STUCK_MS: Final = 10_000


class LockId(msgspec.Struct, frozen=True):
    """A transaction's lock on a key. ``key`` is quoted, and ``kind`` is TiKV's name, such as ``PessimisticLock``."""

    key: str
    kind: str
    start_ts: int
    for_update_ts: int

    def __str__(self) -> str:
        return f"the lock of transaction {self.start_ts} on {self.key} ({self.kind})"


class SweptLock(msgspec.Struct, frozen=True):
    """The result of one attempt to resolve a lock.

    A lock is ``alive`` if it has not expired. It has ``survived`` if a store acknowledged its removal, and the next
    scan returned it. If the attempt has ``failed``, ``error`` says why.
    """

    lock: LockId
    outcome: Literal["gone", "alive", "survived", "failed"]
    error: str = ""


class SurvivingLock(msgspec.Struct, frozen=True):
    """A lock that was still there after each of a number of acknowledged ``resolves``, which span ``for_ms``."""

    lock: LockId
    resolves: int
    for_ms: int

    @property
    def is_stuck(self) -> bool:
        """Whether the lock has survived too often and too long for late requests to explain it."""
        return self.resolves >= STUCK_RESOLVES and self.for_ms >= STUCK_MS


class SettleResult(msgspec.Struct, frozen=True, kw_only=True):
    """The value of the completion of ``settle``.

    Attributes:
        regions: how many regions took a write and came to rest.
        replicas: how many replicas of these regions have applied the write; 0 if the stores do not reveal that.
        resolved: how many locks were removed.
        alive: how many locks stayed because they had not expired.
        survivors: the locks that stayed although a store had acknowledged their removal.
        unsettled: half a sentence for each other thing for which the harness waited in vain.
        led: how many replicas served as leaders; None in the runs of earlier versions.
        compared: for how many regions the records of all replicas were compared.
    """

    regions: int
    replicas: int
    resolved: int
    alive: int
    survivors: list[SurvivingLock]
    unsettled: list[str]
    led: int | None = None
    compared: int = 0
