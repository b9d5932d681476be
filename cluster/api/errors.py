"""Errors of a store. Each class says whether the error is definite.

A definite error proves that the transaction did not happen and never will. Every other error is indefinite: the history
records the operation as ``info``, never as ``fail``.
"""

from collections.abc import Mapping
from typing import Any, ClassVar

from quorumquake.harness.core.op import BELOW_SAFE_POINT


class StoreError(Exception):
    """An operation on the store failed.

    Attributes:
        definite: the transaction did not happen and never will.
        word: a stable name for the field ``error`` of the history.
        notes: further keys for the completion, if ``commit`` raises the error.
    """

    definite: ClassVar[bool] = False
    word: str = "store-error"
    notes: Mapping[str, Any] = frozendict()


class Undetermined(StoreError):
    """The client sent the commit and got no clear response: it may have happened, or may happen later."""

    word = "undetermined"


class Aborted(StoreError):
    """The transaction did not happen and never will."""

    definite = True
    word = "aborted"


class RefusedByServer(Aborted):
    """A server refused the request, and will do so again: it has changed nothing."""

    word = "refused"


class WriteConflict(Aborted):
    """Another transaction wrote one of the keys first."""

    word = "write-conflict"


class LockTimeout(Aborted):
    """Another transaction held a lock for too long."""

    word = "lock-timeout"


class Deadlock(Aborted):
    """The server ended this transaction, because it and others waited for each other's locks."""

    word = "deadlock"


class RolledBack(Aborted):
    """Another client rolled this transaction back, because its lock had expired."""

    word = "rolled-back"


class KeyExists(Aborted):
    """An insert found that the key exists."""

    word = "key-exists"


class TooOld(Aborted):
    """The harness has refused a snapshot, because garbage collection may pass its timestamp."""

    word = "too-old"


class BelowSafePoint(TooOld):
    """Garbage collection has passed the timestamp of a read, so its result may be wrong; see ``old_reads``."""

    word = BELOW_SAFE_POINT


class LostValue(StoreError):
    """A version is there, but its value is not: TiKV's ``DefaultNotFound``. It is no ``Aborted``, which is retried."""

    definite = True
    word = "lost-value"


class DamagedValue(StoreError):
    """A value has the wrong padding, see ``harness.deep.padding``."""

    definite = True
    word = "damaged-value"


class Unavailable(StoreError):
    """The cluster did not respond, even after retries."""

    word = "unavailable"


class UnavailableBeforeCommit(Unavailable, Aborted):
    """The cluster did not respond, and no commit had been sent, so the transaction cannot happen."""

    definite = True
    word = "unavailable"
