"""Detects when the replicas of repaired servers have caught up, by their positions in the Raft logs.

PD's lists are no substitute: they lag by a heartbeat, and show a lagging replica only if it needs a snapshot.
"""

import asyncio
from collections.abc import Collection, Sequence
from typing import Final

from quorumquake.cluster.api.drill import PD_GROUP, Lookout, Watch
from quorumquake.harness.core.time import Clock
from quorumquake.harness.records.stalls.probes import ReplicaState
from quorumquake.nemesis.log_lag import lag_in

_UNAPPLIED: Final = 8  # entries; a follower learns of a commit only with the leader's next message

Replica = tuple[int, str]  # a region or ``PD_GROUP``, and a node


def replicas_on(nodes: Collection[str], members: Collection[str], watch: Watch) -> list[Replica]:
    """Return the replicas of accounts that these nodes have now. ``members`` are the members of PD."""
    of_stores = [(region.id, store) for region in watch.regions for store in region.voters if store in nodes]
    return [*((PD_GROUP, node) for node in nodes if node in members), *of_stores]


async def find_silent(replicas: Sequence[Replica], lookout: Lookout) -> dict[str, str]:
    """Return the nodes that report the state of none of these replicas, each with the reason."""
    silent: dict[str, str] = {}
    for node in dict.fromkeys(node for _, node in replicas):
        groups = [group for group, holder in replicas if holder == node]
        answers = await asyncio.gather(*(lookout.replica(group, node) for group in groups[:3]))
        if all(isinstance(answer, str) for answer in answers):
            silent[node] = str(answers[0])
    return silent


async def lacking_entries(nodes: Collection[str], watch: Watch) -> dict[int, int]:
    """Return by region how many committed entries no voter among these nodes has. Leave out what is not known."""
    regions = watch.regions
    found = await asyncio.gather(*(lag_in(region, nodes, watch.lookout) for region in regions))
    return {region.id: lag.entries for region, lag in zip(regions, found, strict=True) if lag}


class CatchUp:
    """Follows the replicas on some nodes, from their repair on.

    Attributes:
        whole: two times, between which the last replica caught up; None until then.
        behind_at: when a replica was last seen behind a leader; at first the time of the repair.
        why_not: why a replica had not caught up at the last poll, as a phrase.
    """

    def __init__(
        self, nodes: Collection[str], members: Collection[str], watch: Watch, clock: Clock, *, since: int
    ) -> None:
        self._nodes = nodes
        self._members = members
        self._watch = watch
        self._clock = clock
        self.behind_at = since
        self._done: set[Replica] = set()
        self.whole: tuple[int, int] | None = None
        self.why_not = ""

    def has_caught_up(self, group: int, node: str) -> bool:
        """Return whether a poll has shown that a replica has the log of its leader."""
        return self.whole is not None or (group, node) in self._done

    async def poll(self) -> None:
        """Compare each replica that has not caught up yet with its leader."""
        if self.whole is not None:
            return
        left = [
            replica for replica in replicas_on(self._nodes, self._members, self._watch) if replica not in self._done
        ]
        groups = {group: [node for own, node in left if own == group] for group, _ in left}
        reasons = await asyncio.gather(*(self._compare(group, nodes) for group, nodes in groups.items()))
        self.why_not = next(filter(None, reasons), "")
        if not self.why_not:
            self.whole = (self.behind_at, self._clock.now())

    async def _compare(self, group: int, nodes: Sequence[str]) -> str:
        """Return why a replica of one group on these nodes has not caught up; empty if all have."""
        title = "PD" if group == PD_GROUP else f"region {group}"
        leader = await self._leader_of(group)
        if leader is None:
            return f"no leader of {title} reveals its state"
        why_not = ""
        for node in nodes:
            asked = self._clock.now()
            own = await self._watch.lookout.replica(group, node)
            if isinstance(own, str):  # a missing answer does not prove that the replica is behind
                why_not = f"{node} says nothing of {title}: {own}"
            elif own.term >= leader.term and min(own.last, own.applied + _UNAPPLIED) >= leader.committed:
                self._done.add((group, node))
            else:
                self.behind_at = max(self.behind_at, asked)
                why_not = f"{node} is still behind the leader of {title}"
        return why_not

    async def _leader_of(self, group: int) -> ReplicaState | None:
        if group == PD_GROUP:  # the leader of PD's etcd need not be PD's leader
            candidates = sorted(self._members, key=lambda member: member != self._watch.pd_leader)
        else:
            candidates = [region.leader for region in self._watch.regions if region.id == group and region.leader]
        for node in candidates:
            state = await self._watch.lookout.replica(group, node)
            if isinstance(state, ReplicaState) and state.role == "leader":
                return state
        return None
