"""The state machine of a region: its bounds and its data, changed by the entries of its Raft log.

Each entry names the version of the region for which it was proposed. If a split or a merge comes before the entry in
the log, the versions differ, and every replica discards the entry. A change of the bounds is flushed at once, with the
data of both regions, so that a restart never applies it twice.

``merge`` describes how two regions merge.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from typing import Final, Protocol

from msgspec import Struct

from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.mvcc import Batch, Mvcc, MvccSnapshot
from quorumquake.cluster.sim.raft_messages import RaftEntry
from quorumquake.harness.records import reach

_FLUSH_EVERY: Final = 100  # entries


class WriteEntry(Struct, frozen=True, gc=False):
    """Changes of the data."""

    version: int
    batch: Batch


class SplitEntry(Struct, frozen=True, gc=False):
    """Move all keys from ``key`` on to the new region ``new_id``."""

    version: int
    key: bytes
    new_id: int


class PrepareMerge(Struct, frozen=True):
    """Stop serving, because the region is about to become a part of ``target``.

    Every replica of this region has the entries below ``first_index`` on disk.
    """

    version: int
    target: wire.Region
    first_index: int


class RollbackMerge(Struct, frozen=True):
    """Serve again, because the target has changed before it could take the region over."""

    version: int


class CommitMerge(Struct, frozen=True):
    """Take over the data of ``source``, once the local replica of ``source`` has applied its log up to ``entries``.

    ``entries`` ends with the PrepareMerge, and contains whatever some replica of ``source`` may lack.
    """

    version: int
    source: wire.Region
    entries: tuple[RaftEntry, ...]


class Merging(Struct, frozen=True):
    """The state of a region that waits for its target, since the PrepareMerge at ``index``."""

    index: int
    target: wire.Region
    first_index: int


class RegionSnapshot(Struct, frozen=True):
    """The state after the entry at ``index``."""

    index: int
    region: wire.Region
    data: MvccSnapshot
    merging: Merging | None
    merged: tuple[int, ...]


class Observer(Protocol):
    """Follows the changes of a replica, for the change feed."""

    def before_write(self, batch: Batch) -> None:
        """Receive a batch that the replica is about to apply."""

    def end(self, error: str) -> None:
        """Stop following, because the region or its leader has changed."""


@dataclass(eq=False)
class RegionMachine:
    """One replica of a region. Implements ``raft.StateMachine``.

    Args:
        region: None if only a message has mentioned the region so far.
        index: the last entry that ``data`` contains.
        counts: receives what this replica does, see ``meter``.
        on_split: called with the new region and its data, which is flushed.
        on_restore: called with the region after ``restore`` or ``replace``.
        on_prepare_merge: called after a PrepareMerge.
        remove_source: removes the local replica of the source of a merge and returns its last state, or returns None if
            that replica has not applied the PrepareMerge yet.

    Attributes:
        discarded: whether the last applied entry had no effect, because the region had changed before it.
        merging: set while the region waits for its target to take it over.
        merged: ids of the regions that have become a part of this one, directly or not.
        observer: set while the change feed has subscriptions here.
    """

    region: wire.Region | None
    index: int
    data: Mvcc
    _: KW_ONLY
    counts: Counter[str]
    on_split: Callable[[wire.Region, Mvcc], object]
    on_restore: Callable[[wire.Region], object]
    on_prepare_merge: Callable[[], object]
    remove_source: Callable[[CommitMerge], RegionMachine | None]

    def __post_init__(self) -> None:
        self.discarded = False
        self.merging: Merging | None = None
        self.merged: tuple[int, ...] = ()
        self.observer: Observer | None = None
        self._flushed_index = self.index

    def apply(self, entry: RaftEntry) -> bool:
        """Apply a committed entry. Returns True if it must wait for the source of a merge."""
        self.index = entry.index
        change = entry.data
        if change is not None:
            region = self.region
            assert region is not None
            self.discarded = change.version != region.epoch.version
            if self.discarded:
                pass
            elif isinstance(change, WriteEntry):
                if self.observer is not None:
                    self.observer.before_write(change.batch)
                self.data.apply(change.batch)
            elif isinstance(change, SplitEntry):
                self._split(region, change)
            elif not isinstance(change, CommitMerge):
                self._prepare_or_roll_back(region, change)
            elif not self._take_over_source(region, change):
                self.index -= 1
                return True
            if self.observer is not None and self.region is not region:
                self.observer.end("epoch-not-match")
        # While the region is merging, its log must keep the entries that the target needs: see ``merge``.
        if self.index - self._flushed_index >= _FLUSH_EVERY and self.merging is None:
            self.counts[reach.FLUSHES] += 1
            self.flush()
        return False

    def _split(self, whole: wire.Region, split: SplitEntry) -> None:
        if not whole.contains(split.key) or split.key == whole.start:
            self.discarded = True
            return
        epoch = wire.RegionEpoch(whole.epoch.conf_ver, whole.epoch.version + 1)
        right = wire.Region(split.new_id, split.key, whole.end, epoch, whole.peers)
        data = self.data.split(split.key)
        self.region = wire.Region(whole.id, whole.start, split.key, epoch, whole.peers)
        self.counts[reach.SPLITS] += 1
        self.flush()
        self.on_split(right, data)

    def _prepare_or_roll_back(self, region: wire.Region, change: PrepareMerge | RollbackMerge) -> None:
        epoch = wire.RegionEpoch(region.epoch.conf_ver, region.epoch.version + 1)
        self.region = wire.Region(region.id, region.start, region.end, epoch, region.peers)
        prepares = isinstance(change, PrepareMerge)
        self.merging = Merging(self.index, change.target, change.first_index) if prepares else None
        self.flush()
        if prepares:
            self.on_prepare_merge()

    def _take_over_source(self, region: wire.Region, merge: CommitMerge) -> bool:
        """Extend this region by the key range and the data of the region that merges into it, and return True.

        Return False if this server's replica of that region has to catch up first.
        """
        source = self.remove_source(merge)
        if source is None:
            return False
        start, end = region.start, region.end
        if end == merge.source.start != wire.INFINITY:
            end = merge.source.end
        else:
            start = merge.source.start
        # Above both versions, so that PD and the clients prefer this region to both.
        epoch = wire.RegionEpoch(region.epoch.conf_ver, max(region.epoch.version, merge.source.epoch.version) + 1)
        self.region = wire.Region(region.id, start, end, epoch, region.peers)
        self.data.add(source.data)
        self.merged += (*source.merged, merge.source.id)
        self.counts[reach.MERGES] += 1
        self.flush()
        return True

    def flush(self) -> None:
        """Make the applied state durable."""
        self.data.flush()
        self._flushed_index = self.index

    def collect_garbage(self, safe_point: int) -> None:
        """Remove old versions, except while the region is merging. Each replica does this by itself, as in TiKV."""
        if self.merging is None:
            self.flush()
            versions = sum(map(len, self.data.write.values()))
            self.data.collect_garbage(safe_point)
            self.counts[reach.VERSIONS_COLLECTED] += versions - sum(map(len, self.data.write.values()))

    def flushed(self) -> int:
        """Return the last entry whose effect is on disk."""
        return self._flushed_index

    def lose_unflushed(self) -> None:
        """Return to the last flush, because the process was killed."""
        self.data.lose_unflushed()
        self.index = self._flushed_index

    def snapshot(self) -> RegionSnapshot:
        """Return a copy of the state."""
        assert self.region is not None
        return RegionSnapshot(self.index, self.region, self.data.snapshot(), self.merging, self.merged)

    def restore(self, snapshot: RegionSnapshot) -> None:
        """Replace the state by a snapshot."""
        data = Mvcc()
        data.restore(snapshot.data)
        self.counts[reach.SNAPSHOTS] += bool(data.write)
        self.merging = snapshot.merging
        self.merged = snapshot.merged
        self.replace(snapshot.region, snapshot.index, data)

    def replace(self, region: wire.Region, index: int, data: Mvcc) -> None:
        """Replace the region's metadata, its applied log index and its data, and flush them to disk."""
        self.region = region
        self.index = index
        self.data = data
        self.flush()
        self.on_restore(region)
