"""Reads from the evidence of a fault of Raft messages what the relay did, and to which region and stores."""

from typing import Final, Literal

import msgspec

from quorumquake.harness.core.record import convert_or
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.history.fault_table import RAFT, nemesis_row
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.raft_tally import ANY_STORE, RaftTally

_KINDS: Final = {kind.name for kind in nemesis_row(RAFT).kinds}
_TYPES: Final = 2  # of messages that a sentence names


class _Recorded(RaftTally, frozen=True):
    """The fields of a fault's plan and measurements that describe its rule in the relay."""

    region: int | Literal["all"] = "all"
    links: tuple[str, ...] = ()
    percent: int = 100
    messages: tuple[str, ...] = ()


class RaftScope(msgspec.Struct, frozen=True):
    """What a fault of Raft messages disturbed.

    Attributes:
        region: its id; 0 for all regions.
        stores: the ends of the disturbed links, which may include ``ANY_STORE``.
        words: what the relay did, such as ``held 7 append from kv1 to kv3``.
    """

    region: int
    stores: frozenset[str]
    words: str

    def has_store(self, name: str) -> bool:
        """Return whether a store is at an end of a disturbed link."""
        return name in self.stores or ANY_STORE in self.stores


def raft_scope(fault: InjectedFault) -> RaftScope | None:
    """Return what a fault of Raft messages disturbed; None for other faults, and if the history does not say.

    It does not say so for a rule that takes a share of the messages of all regions, or that has counted no message.
    """
    found = _read_rule(fault)
    if found is None:
        return None
    rule, region, ends = found
    if not region and rule.percent < 100:
        return None
    ways = listed([f"from {' to '.join(pair)}".replace(ANY_STORE, "any store") for pair in ends])
    return RaftScope(region, frozenset(end for pair in ends for end in pair), f"{_tally_words(rule)} {ways}")


def relay_words(fault: InjectedFault) -> str:
    """Say what the relay did: ``held 1 timeout-now of region 16 from kv3 to kv1``; empty if it counted no message."""
    found = _read_rule(fault)
    if found is None:
        return ""
    rule, region, ends = found
    done = [f"{verb} {_messages(counts)}" for verb, counts in (("lost", rule.lost), ("held", rule.held)) if counts]
    ways = [
        " ".join(f"{word} {end}" for word, end in zip(("from", "to"), pair, strict=False) if end != ANY_STORE)
        for pair in ends
    ]
    has_share = rule.percent < 100 or not (rule.trigger or rule.messages)
    words = [
        " and ".join(done),
        f"of region {region}" if region else "of any region",
        listed(ways) if all(ways) else "",
        f"(rule: {rule.percent}%)" if has_share else "",
    ]
    return " ".join(filter(None, words))


def _messages(counts: dict[str, int]) -> str:
    if len(counts) > _TYPES:
        return count(sum(counts.values()), "Raft message")
    return listed([f"{number:,} {message}" for message, number in counts.items()])


def _read_rule(fault: InjectedFault) -> tuple[_Recorded, int, list[list[str]]] | None:
    """Return a fault's rule, its region (0 for all) and the ends of its links; None if it has counted no message."""
    if fault.kind not in _KINDS or fault.error is not None:
        return None
    if (rule := convert_or(fault.plan | fault.measured | fault.removal, _Recorded, None)) is None:
        return None
    region = 0 if rule.region == "all" else rule.region
    links, roles = rule.links, dict[str, str]()
    if rule.trigger:
        region = rule.trigger.region
        links = links or [f"sender>{ANY_STORE}"]  # raft-restart has no other links, so its plan omits them
        roles = {"sender": rule.trigger.sender, "receiver": rule.trigger.receiver}
    if not (links and (rule.lost or rule.held)):
        return None
    return rule, region, [[roles.get(end.strip(), end.strip()) for end in link.split(">")] for link in links]


def _tally_words(tally: RaftTally) -> str:
    """Say what the relay counted: ``held 2 append and 22 heartbeat``."""
    return ", and ".join(
        f"{verb} {listed([f'{number:,} {message}' for message, number in counts.items()])}"
        for verb, counts in (("lost", tally.lost), ("held", tally.held))
        if counts
    )
