"""What an error message of tikv-client proves about a transaction.

All errors of the client are only texts. Before ``commit`` is called, nothing can have
been committed. An error of ``commit`` is undetermined, except for the messages below. The arguments refer to the
source of client-rust at b12f95e.

``commit`` prewrites all keys. If all prewrites succeed, it takes the commit_ts, commits the primary, returns, and
commits the other keys in the background. Async commit and one-phase commit are off. So a message that only a prewrite
can cause proves that the commit of the primary was never sent. Then no other client can commit it either:
clients that meet its locks ask the primary. (If a server ever sent such a message in response to a commit, the
checker would report G1a: a read of a failed write.)
"""

import re
from typing import Final

from quorumquake.cluster.api.errors import (
    Aborted,
    KeyExists,
    LockTimeout,
    LostValue,
    RolledBack,
    StoreError,
    UnavailableBeforeCommit,
    Undetermined,
    WriteConflict,
)
from quorumquake.cluster.tikv.clients.client_py.remote import HOST_ENDED
from quorumquake.harness.core.op import lock_held

_CONFLICT: Final = "conflict: Some(WriteConflict"
_EXISTS: Final = "already_exist: Some(AlreadyExist"
_UNRESOLVED: Final = "Failed to resolve lock"
_PREWRITE_ERRORS: Final = "Multiple key errors: ["  # errors of a commit begin with "Multiple errors: ["
_ROLLED_BACK: Final = ("TxnLockNotFound", "txn_not_found: Some", "PessimisticLockNotFound")
_CONNECTION_LOST: Final = re.compile(
    rf"TimestampRequest channel is closed|rust future panicked|Leader of region \d+ is not found|{HOST_ENDED}"
)
_LOCK: Final = re.compile(r"LockInfo \{ primary_lock: \[[\d, ]*\], lock_version: (\d+), key: \[([\d, ]*)\]")
_LOCATION: Final = re.compile(r"\[/[^\]]*\.rs:\d+\]: ")  # a path of the build machine: "[/root/…/cluster.rs:189]: "
_EMPTY_FIELD: Final = re.compile(r"\b\w+: (?:None|\"\"|\[\])(?:, | )")  # "locked: None, "
_MAX_LENGTH: Final = 200


def error_before_commit(text: str) -> StoreError:
    """Convert the error text of a call before ``commit`` to an exception that means "certainly not committed"."""
    message = shorten(text)
    if "DefaultNotFound" in text:
        return LostValue(message)
    if _CONFLICT in text:
        return WriteConflict(message)
    if _EXISTS in text or "Duplicate key insertion" in text:
        return KeyExists(message)
    if _UNRESOLVED in text or "ResolveLockError" in text:
        lock = _LOCK.search(text)
        return LockTimeout(lock_held(int(lock[1]), _bytes_in(lock[2])) if lock else message)
    if any(sign in text for sign in _ROLLED_BACK):
        return RolledBack(message)
    return Aborted(message) if "deadlock: Some" in text else UnavailableBeforeCommit(message)


def _bytes_in(numbers: str) -> bytes:
    return bytes(int(number) & 0xFF for number in numbers.split(",") if number.strip())


def error_of_commit(text: str) -> StoreError:
    """Return the error of ``commit``: ``Aborted`` if the text proves it, otherwise ``Undetermined``."""
    message = shorten(text)
    if text.startswith(_PREWRITE_ERRORS) and _CONFLICT in text:
        return WriteConflict(message)
    if text.startswith(_PREWRITE_ERRORS) and _EXISTS in text:
        return KeyExists(message)
    # Only a prewrite meets locks of other transactions. Another text may contain these words, so compare all of it.
    if text == _UNRESOLVED:
        return LockTimeout(message)
    return Undetermined(message)


def connection_is_lost(text: str) -> bool:
    """Return whether the connection that raised this error must be replaced.

    Its stream of timestamps has ended: the client panics when it reconnects (src/pd/cluster.rs), and in every later
    call. Or PD had a new leader that knew a region but not the region's leader: the client caches this answer, and all
    later requests to the region fail. Or the library has crashed its process.
    """
    return _CONNECTION_LOST.search(text) is not None


def shorten(text: str) -> str:
    """Return the text as one line of at most 200 characters, without empty fields and paths of the build machine."""
    line = " ".join(_EMPTY_FIELD.sub("", _LOCATION.sub("", text)).split())
    return line if len(line) <= _MAX_LENGTH else line[: _MAX_LENGTH - 1] + "…"
