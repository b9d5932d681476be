"""What the relay has counted under a rule for Raft messages, as the evidence of a fault records it."""

from typing import Final

import msgspec

ANY_STORE: Final = "*"  # as an end of a link


class RaftSighting(msgspec.Struct, frozen=True):
    """The message that has triggered a rule."""

    region: int
    sender: str
    receiver: str


class RaftTally(msgspec.Struct, frozen=True, omit_defaults=True):
    """How many messages of each type a rule has lost and held, and which message has triggered it."""

    lost: dict[str, int] = {}
    held: dict[str, int] = {}
    trigger: RaftSighting | None = None
