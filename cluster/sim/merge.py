"""How a region becomes a part of its neighbour, after TiKV's raftstore.

1. The leader of the source region proposes a PrepareMerge. A replica that has applied it serves nothing any more.
2. On each server, the replica of the source then waits for the replica of the target. Where that one leads, the server
   proposes a CommitMerge in the log of the target. It contains the last entries of the source's log.
3. A replica of the target that comes to the CommitMerge lets the replica of the source on its server catch up with
   these entries, takes over its data, and removes it. This is one durable step.

The CommitMerge is valid for one version of the target. If the target changes before, the merge can never happen, and
the leader of the source proposes a RollbackMerge. It sees this on its own server: if the target has a newer version
there and the source still exists, the target did not take it over.

A replica of the target may skip the CommitMerge by a snapshot. The snapshot names all regions that the target has taken
over, and loading it removes their replicas in the same step. A removed replica never comes back: otherwise it could
vote for a replica that has not heard of the merge.
"""

from collections.abc import Iterable
from typing import Final

from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.node import Reply
from quorumquake.cluster.sim.region_machine import CommitMerge, Merging, PrepareMerge, RegionMachine, RollbackMerge
from quorumquake.cluster.sim.states import MERGE_ROLLED_BACK
from quorumquake.harness.core.time import MILLISECOND, SECOND
lazy from quorumquake.cluster.sim.peer import Peer
lazy from quorumquake.cluster.sim.raft import Raft
lazy from quorumquake.cluster.sim.raft_messages import RaftEntry
lazy from quorumquake.cluster.sim.tikv import TikvServer

# TiKV's defaults: raftstore.merge-max-log-gap and merge-check-tick-interval.
_MAX_LOG_GAP: Final = 10
_CHECK_NS: Final = 2 * SECOND
# After this time all followers have usually acknowledged an entry that a majority has.
_ACKNOWLEDGED_NS: Final = 10 * MILLISECOND


class Merges:
    """The merges of the regions on one server.

    Attributes:
        removed: ids of the regions that have become a part of another one on this server. They are on disk.
    """

    def __init__(self, server: TikvServer) -> None:
        self.removed: set[int] = set()
        self._server = server

    # The source.

    def prepare(self, request: wire.MergeRegion, reply: Reply) -> None:
        """Propose to merge a region into its neighbour, if this server leads it and all replicas can take part."""
        peer = self._server.peer(request.region_id)
        if peer is None or peer.region is None:
            reply(wire.RegionNotFound(request.region_id))
            return
        if peer.raft.leadership is None:
            reply(wire.NotLeader(request.region_id, peer.raft.leader))
            return
        on_all_disks = peer.raft.leadership.on_all_disks()
        target = self._server.peer(request.target.id)
        if target is None or target.region != request.target or target.machine.merging or peer.machine.merging:
            reply(wire.ServerIsBusy("one of the regions has changed"))
        elif not _can_merge(peer.region, request.target):
            reply(wire.ServerIsBusy("the regions are no neighbours on the same servers"))
        elif on_all_disks is None or peer.raft.log.last_index - on_all_disks > _MAX_LOG_GAP:
            reply(wire.ServerIsBusy("a replica is too far behind"))
        else:
            peer.change(PrepareMerge(peer.region.epoch.version, request.target, on_all_disks + 1), reply)

    def prepared(self, peer: Peer) -> None:
        """Continue a merge whose PrepareMerge ``peer`` has applied, now or before a restart."""
        self._server.after(0, self._check, peer, peer.machine.merging)
        self._server.after(_ACKNOWLEDGED_NS, self._tell_followers, peer)

    def _tell_followers(self, peer: Peer) -> None:
        """Let the followers apply the PrepareMerge soon: one of them may be on the server that leads the target."""
        if peer.raft.leadership is not None:
            peer.raft.leadership.broadcast_heartbeat()

    def _check(self, peer: Peer, merging: Merging) -> None:
        """Advance the merge of ``peer``'s region into its neighbour, and repeat this later until the merge has ended.

        Propose CommitMerge if this server leads the neighbour, or RollbackMerge if the neighbour has changed.
        """
        target = self._server.peer(merging.target.id)
        if target is not None:
            target.raft.apply_committed()  # it may have waited for this replica
        if peer.machine.merging is not merging or peer.region_id in self.removed:
            return
        self._server.after(_CHECK_NS, self._check, peer, merging)
        region = peer.region
        assert region is not None
        if target is None or target.region is None:
            changed = merging.target.id in self.removed  # by a merge with a third region
        elif target.region.epoch == merging.target.epoch:
            changed = False
            if target.raft.is_leader and peer.raft.log.base_index < merging.first_index:
                entries = peer.raft.log.entries(merging.first_index, merging.index)
                target.raft.propose(CommitMerge(merging.target.epoch.version, region, tuple(entries)), lambda _: None)
        else:
            changed = target.region.epoch.version > merging.target.epoch.version  # else it has to catch up
        if changed:
            self._server.network.reached[MERGE_ROLLED_BACK] += 1
            peer.raft.propose(RollbackMerge(region.epoch.version), lambda _: None)

    # The target.

    def remove_source(self, target: Peer, merge: CommitMerge) -> RegionMachine | None:
        """Remove this server's replica of the region that merges into ``target``, and return its state machine.

        Return None if that replica is missing or lags behind. One that lags gets the log entries that it lacks.
        """
        peer = self._server.peer(merge.source.id)
        if peer is None or peer.region is None:
            return None
        merging = peer.machine.merging
        prepare = merge.entries[-1]
        if merging is None or merging.index != prepare.index:  # it may still wait in an earlier merge
            _append_committed(peer.raft, merge.entries)
            return None
        self.remove([merge.source.id])
        self._server.after(0, self._server.report, target)
        return peer.machine

    def remove(self, region_ids: Iterable[int]) -> None:
        """Remove the replicas of regions that have become a part of another one."""
        for region_id in region_ids:
            self.removed.add(region_id)
            self._server.remove_peer(region_id)


def _can_merge(source: wire.Region, target: wire.Region) -> bool:
    adjacent = source.end == target.start != wire.INFINITY or target.end == source.start != wire.INFINITY
    return adjacent and set(source.peers) == set(target.peers)


def _append_committed(raft: Raft, entries: tuple[RaftEntry, ...]) -> None:
    """Add entries to a member's log which are committed, although no leader may be left to say so."""
    log = raft.log
    last = entries[-1]
    if last.term > raft.term:
        raft.step_down(last.term, None)
    missing = [entry for entry in entries if entry.index > log.base_index and log.term_at(entry.index) != entry.term]
    if missing and missing[0].index <= log.last_index + 1:
        log.write_entries([entry for entry in entries if entry.index >= missing[0].index])
    if log.term_at(last.index) == last.term:
        raft.commit = max(raft.commit, last.index)
    raft.entries_written(raft.apply_committed)
