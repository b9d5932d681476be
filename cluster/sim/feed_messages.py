"""Messages between a subscriber of the change feed and a TiKV server. They must not change after sending."""

from typing import Final

from msgspec import Struct

from quorumquake.cluster.api.feed import FeedMessage
from quorumquake.cluster.sim import wire
from quorumquake.harness.core.time import SECOND

POLL_NS: Final = SECOND  # a server without messages answers after this time
SILENCE_NS: Final = 10 * SECOND  # each side gives up after this time without a message from the other


class Subscribe(Struct, frozen=True):
    """Ask for the commits above ``checkpoint`` in a range of one region. It is also the first poll. Answer: Polled."""

    id: int
    context: wire.RegionContext
    start: bytes
    end: bytes
    checkpoint: int


class Poll(Struct, frozen=True):
    """Acknowledge the first ``received`` messages of a subscription, and ask for the others. Answer: Polled."""

    id: int
    received: int


class Unsubscribe(Struct, frozen=True):
    """End a subscription. Answer: Done."""

    id: int


class Polled(Struct, frozen=True):
    """The next messages of a subscription."""

    messages: tuple[FeedMessage, ...]


FeedRequest = Subscribe | Poll | Unsubscribe
