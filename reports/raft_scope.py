"""Reads from the evidence of a fault of Raft messages which region and which stores it disturbed."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from quorumquake.cluster.api.raft import ANY_STORE, RaftTally
from quorumquake.harness.core.text import listed
from quorumquake.harness.history.fault_table import RAFT, nemesis_row
from quorumquake.harness.history.faults import InjectedFault

_KINDS: Final = {kind.name for kind in nemesis_row(RAFT).kinds}


class _Recorded(RaftTally, frozen=True):
    """The fields of a fault's plan and measurements that describe its rule in the relay."""

    region: int | Literal["all"] = "all"
    links: tuple[str, ...] = ()
    percent: int = 100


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
    if fault.kind not in _KINDS or fault.error is not None:
        return None
    try:
        rule = msgspec.convert(fault.plan | fault.measured | fault.removal, _Recorded)
    except msgspec.ValidationError:
        return None
    region = 0 if rule.region == "all" else rule.region
    links, roles = rule.links, dict[str, str]()
    if rule.trigger:
        region = rule.trigger.region
        links = links or [f"sender>{ANY_STORE}"]  # raft-restart has no other links, so its plan omits them
        roles = {"sender": rule.trigger.sender, "receiver": rule.trigger.receiver}
    if not (links and (rule.lost or rule.held)) or (not region and rule.percent < 100):
        return None
    ends = [[roles.get(end.strip(), end.strip()) for end in link.split(">")] for link in links]
    ways = listed([f"from {' to '.join(pair)}".replace(ANY_STORE, "any store") for pair in ends])
    return RaftScope(region, frozenset(end for pair in ends for end in pair), f"{_tally_words(rule)} {ways}")


def _tally_words(tally: RaftTally) -> str:
    """Say what the relay counted: ``held 2 append and 22 heartbeat``."""
    return ", and ".join(
        f"{verb} {listed([f'{number:,} {message}' for message, number in counts.items()])}"
        for verb, counts in (("lost", tally.lost), ("held", tally.held))
        if counts
    )
