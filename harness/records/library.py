"""The mistakes of a client library behind a driver. The clients record them, and the checkers read them."""

from contextvars import ContextVar
from typing import Any, Final, Literal

import msgspec

# Anomalies of the client.
DRIVER_FAILURE: Final = "driver-failure"
UNRESOLVED_LOCK: Final = "unresolved-lock"
WRONG_RESULT: Final = "wrong-result"
WRONG_WRITE: Final = "wrong-write"
PROTOCOL_BREACH: Final = "protocol-breach"

# Gaps in what the tap, the client proxy, has seen. They are no anomalies.
UNWATCHED: Final = "unwatched"
TAP_FAILURE: Final = "relay-failure"  # as stored histories name it

Harm = Literal[
    "none",  # nothing wrong has reached the stores or the history
    "undone",  # writes of one transaction may have been rolled back, which is harmless if it has failed
    "torn",  # one transaction may not be atomic or isolated, whatever its outcome says
    "corrupt",  # the stores may hold a key, a value or a timestamp that no operation has recorded
]

# These breaches concern only the reads of their transaction, which then fail.
BREACHES_OF_READS: Final = ("stale-start", "ignored-lock")
_HARMS: Final[frozendict[str, Harm]] = frozendict({
    **dict.fromkeys(BREACHES_OF_READS, "none"),
    "unsafe-rollback": "undone",
    "unfounded-rollback": "undone",
    "success-without-commit": "torn",
    "commit-without-prewrite": "torn",
    "secondary-before-primary": "torn",
    "wrong-prewrite": "torn",
    "lost-lock": "torn",
    "dropped-write": "torn",
    "dropped-check": "torn",
})

ENOUGH_TRIES: Final = 3  # a call that was cut short must have met a lock this often, or it had no fair chance


def harm_of(kind: str) -> Harm:
    """Return what a breach or a wrong write of this kind may have done to the data."""
    return _HARMS.get(kind, "corrupt")


class Mistake(msgspec.Struct, frozen=True, omit_defaults=True):
    """A mistake of a library or its driver, or a gap in which the tap could not have seen one.

    Attributes:
        name: one of the names above.
        kind: a word by which reports group the mistakes of one name.
        text: what happened, as a sentence without its full stop.
        harm: what it may have done to the data.
        start_ts: the transaction concerned, which may be that of another operation; 0 if there is none.
        lines: the last lines of a driver that failed.
        facts: what an accusation rests on. ``checkers.library.review`` reads them, so that a flaw in them does not make
            the history unreadable. Older histories have none.
    """

    name: str
    kind: str
    text: str
    harm: Harm = "none"
    start_ts: int = 0
    lines: tuple[str, ...] = ()
    facts: Any = msgspec.UNSET


NOTED_MISTAKES: Final[ContextVar[list[Mistake] | None]] = ContextVar("NOTED_MISTAKES", default=None)
"""Receives the mistakes that are detected during this task's operation; None outside of operations."""
