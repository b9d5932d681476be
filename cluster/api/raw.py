"""TiKV's other API, RawKV: single calls without transactions or timestamps."""

from collections.abc import Sequence
from typing import Final, NamedTuple, Protocol, TypeGuard

RAW_KEYS: Final = "raw_keys"  # the capability; only real clusters of TiKV list it
RAW_READS: Final = ("get", "batch-get", "scan")
RAW_CALLS: Final = (*RAW_READS, "put", "batch-put", "delete", "batch-delete", "cas")
RAW_SCAN_LIMIT: Final = 10_240  # the most that client-go and client-rust allow

RawPair = tuple[bytes, bytes | None]  # a key and its value; None: the key is absent, or the call takes no value


class RawAnswer(NamedTuple):
    """The result of a call of RawKV.

    Attributes:
        pairs: what a read found, or a compare-and-swap that did not swap; otherwise empty.
        attempts: for each key of a write, how many of the library's requests may have written it.
    """

    pairs: Sequence[RawPair]
    attempts: Sequence[int]


class RawStore(Protocol):
    """A store that offers the calls of RawKV instead of transactions."""

    async def raw(self, call: str, pairs: Sequence[RawPair], limit: int = RAW_SCAN_LIMIT) -> RawAnswer:
        """Make one of ``RAW_CALLS`` with these keys and values, and return its result.

        A ``scan`` takes its first key and the key behind its last one, and returns at most ``limit`` pairs. A ``cas``
        takes its key twice: with the expected value, and with the new one.

        Raises:
            StoreError: its notes have ``ATTEMPTS`` if the library has returned from a write.
        """
        ...


def is_raw(store: object) -> TypeGuard[RawStore]:
    """Return whether a store offers the calls of RawKV."""
    return hasattr(store, "raw")
