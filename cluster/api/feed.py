"""The change feed of a cluster. Keys are plain, as a ``Store`` takes them. Every call may raise a StoreError."""

from collections.abc import Sequence
from typing import Literal, NamedTuple, Protocol

from quorumquake.harness.records.commits import RowKind


class FeedRow(NamedTuple):
    """An event of the feed, as the store sent it."""

    kind: RowKind
    key: bytes = b""
    start_ts: int = 0
    commit_ts: int = 0
    is_delete: bool = False
    value: bytes = b""
    old_value: bytes = b""


class FeedMessage(NamedTuple):
    """Either rows, or a resolved timestamp, or the error that ends a subscription, such as ``not-leader``."""

    rows: Sequence[FeedRow] = ()
    resolved_ts: int = 0
    error: str = ""


class FeedLock(NamedTuple):
    """A lock that holds the resolved timestamp of its region back."""

    key: bytes
    start_ts: int
    primary: bytes


class FalseStart(NamedTuple):
    """A subscription that ends ``after_us`` after its request, which is often during its first scan.

    It deregisters its ``region`` or its whole ``request``, or its ``stream`` closes. The client discards its events.
    """

    ending: Literal["region", "request", "stream"]
    after_us: int


class Subscription(Protocol):
    """The events of one region, from the store that seemed to lead it. It never retries, filters or reorders.

    Attributes:
        end: where its range ends: at the requested end, or earlier with the region.
        store: the name or the address of the store.
    """

    end: bytes
    region: int
    store: str

    async def receive(self) -> Sequence[FeedMessage]:
        """Wait for the next messages; there may be none. After an error or a cancellation, call only ``close``."""
        ...

    def close(self) -> None:
        """End the subscription. The next one of this range looks up its region and its leader again."""
        ...


class ChangeFeed(Protocol):
    """What a subscriber needs besides a ``Store``. The stores of client-go and of the simulation have it."""

    async def subscribe(self, start: bytes, end: bytes, checkpoint: int) -> Subscription:
        """Ask the region of ``start`` for the commits above ``checkpoint``, with their old values."""
        ...

    async def resolve_expired(self, start: bytes, end: bytes) -> Sequence[FeedLock]:
        """Resolve the expired locks of ``start <= key < end``, and no other; return some of the oldest that remain."""
        ...

    async def hold_garbage(self, service: str, ts: int, seconds: int) -> int:
        """Set a service safe point for so long, or drop it with 0 seconds. Return the lowest of all services.

        If that is above ``ts``, PD has refused it.
        """
        ...

    async def highest_safe_point(self) -> int:
        """Ask PD up to which timestamp anybody may have collected the garbage of our keys."""
        ...


class FalseStarts(Protocol):
    """The ability of client-go's stores to end a subscription within microseconds."""

    async def subscribe(self, start: bytes, end: bytes, checkpoint: int, first: FalseStart) -> Subscription:
        """Subscribe as ``ChangeFeed`` does, but after a false start with the same range, store and connection."""
        ...
