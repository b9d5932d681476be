"""Faults of single Raft messages: the rules that the nemesis gives to the relay between the stores."""

from typing import Final, Literal, NamedTuple, Protocol, get_args

import msgspec

from quorumquake.harness.history.raft_tally import RaftTally
from quorumquake.harness.history.store_message import MessageType

# The relay records the answer to a CheckLeader, but no rule can name it.
MESSAGE_TYPES: Final = tuple(name for name in get_args(MessageType) if name != "check-leader-response")
# An ``append`` also has these names if one of its entries changes the region in that way.
CARRIED_CHANGES: Final = ("split", "prepare-merge", "commit-merge", "rollback-merge", "change-members")
MESSAGE_NAMES: Final = (*MESSAGE_TYPES, *CARRIED_CHANGES)

USUAL_REPLICAS: Final = 3  # of a region: PD's default
QUICK_TICK_MS: Final = 200  # Raft's tick in the settings of --deep; an election begins after 10 to 20 ticks


class RaftRule(msgspec.Struct, frozen=True):
    """Says which Raft messages the relay loses or holds.

    Attributes:
        id: differs from that of all other rules in force; mostly it is the id of the rule's fault.
        action: ``hold`` keeps messages until the rule ends, and ``delay`` for ``delay_ms`` at most.
        links: pairs of a sending and a receiving store. Each end is a name or ``ANY_STORE``. With ``after``, it can
            also be ``sender`` or ``receiver``, which mean the ends of the triggering message.
        region: the id of the region; 0 for all regions.
        messages: names from ``MESSAGE_NAMES``; empty for all but ``check-leader``. The relay loses ``timeout-now`` and
            ``transfer-vote`` instead of holding them, unless they are named here.
        percent: the share of the matching messages that the rule takes.
        delay_ms: see ``action``.
        after: if given, the rule begins with the first message of this name, and applies only to that message's region.
        family: if given instead of ``region``, the rule applies to these regions, and to all that split off them.
    """

    id: int
    action: Literal["lose", "hold", "delay"]
    links: tuple[tuple[str, str], ...]
    region: int = 0
    messages: tuple[str, ...] = ()
    percent: int = 100
    delay_ms: int = 0
    after: str = ""
    family: tuple[int, ...] = ()


class RegionMembers(NamedTuple):
    """The stores of a region. The followers are sorted by name."""

    region: int
    leader: str
    followers: list[str]


class RaftMessages(Protocol):
    """The ability to lose and hold single Raft messages. ``Faults`` does not require it."""

    def members_of(self, key: bytes) -> RegionMembers | None:
        """Return the stores of the region of ``key`` as of the last ``Faults.look``; None if it had no leader."""
        ...

    async def add_raft_rule(self, rule: RaftRule) -> None:
        """Put a rule in force. If several rules match a message, the oldest one applies."""
        ...

    async def raft_tally(self, rule: RaftRule) -> RaftTally:
        """Return what a rule in force has done so far."""
        ...

    async def suspend_raft_rule(self, rule: RaftRule) -> None:
        """Let further messages pass a rule, which keeps those that it holds until its end."""
        ...

    async def remove_raft_rule(self, rule: RaftRule) -> RaftTally:
        """End a rule, send the messages that it holds, and return what it has done. Harmless if it is not in force."""
        ...
