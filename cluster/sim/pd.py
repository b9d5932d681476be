"""A member of PD, the placement driver: it hands out timestamps, knows where regions are, and allocates ids.

The members form a Raft group of their own; real PD embeds etcd for this. The leader saves a window of timestamps
through Raft before it uses them. It hands out a timestamp only if its lease or a quorum proves that it still leads. So
a deposed leader that is paused or cut off never serves beside the next one: that one first waits until the lease has
expired. Each new leader learns the regions from the heartbeats of the TiKV servers.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Callable, Sequence
from functools import partial
from operator import attrgetter
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from quorumquake.cluster.api import LOGICAL_BITS
from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.network import SimNetwork
from quorumquake.cluster.sim.node import Reply
from quorumquake.cluster.sim.raft import Raft, RaftConfig, RaftNode
from quorumquake.cluster.sim.raft_log import RaftLog
from quorumquake.cluster.sim.raft_messages import Message, RaftEntry
from quorumquake.cluster.sim.states import NO_TIMESTAMP
from quorumquake.harness.core.time import MILLISECOND, SECOND

_FLUSH_EVERY: Final = 20  # entries


class SaveWindow(Struct, frozen=True, gc=False):
    """Allow ``leader`` to use timestamps below ``saved_ms`` (milliseconds since 1970)."""

    saved_ms: int
    leader: str


class ServiceSafePoint(Struct, frozen=True, gc=False):
    """A service needs the snapshots from ``ts`` on. The times are milliseconds since 1970."""

    service: str
    ts: int
    set_ms: int
    expires_ms: int


class PdState(Struct, frozen=True):
    """What PD replicates, after the entry at ``index``."""

    index: int
    saved_ms: int
    next_id: int
    safe_point: int = 0
    leader: str = ""  # the last one that has handed out timestamps
    services: tuple[ServiceSafePoint, ...] = ()  # as in PD, they do not stop a client from raising the safe point

    def lowest_service_ts(self) -> int:
        """Return the lowest service safe point. The collector counts as a service at the safe point."""
        return min([self.safe_point, *(point.ts for point in self.services)])

    def with_service(self, new: ServiceSafePoint) -> PdState:
        """Drop the expired service safe points, and set ``new`` unless it is below all that remain."""
        state = replace(self, services=tuple(point for point in self.services if point.expires_ms > new.set_ms))
        others = tuple(point for point in state.services if point.service != new.service)
        if new.expires_ms <= new.set_ms:
            return replace(state, services=others)
        return state if new.ts < state.lowest_service_ts() else replace(state, services=(*others, new))


class PdMachine:
    """One member's copy of the state. Implements ``raft.StateMachine``."""

    def __init__(self) -> None:
        self.state = self._on_disk = PdState(0, 0, 1)

    def apply(self, entry: RaftEntry) -> None:
        """Apply a committed entry: raise the saved timestamp limit, allocate a region id, or set a safe point."""
        state = replace(self.state, index=entry.index)
        change = entry.data
        if isinstance(change, SaveWindow):
            state = replace(state, saved_ms=max(state.saved_ms, change.saved_ms), leader=change.leader)
        elif isinstance(change, wire.AskSplit):
            state = replace(state, next_id=state.next_id + 1)
        elif isinstance(change, wire.RaiseSafePoint):
            state = replace(state, safe_point=max(state.safe_point, change.ts))
        elif isinstance(change, ServiceSafePoint):
            state = state.with_service(change)
        self.state = state
        if entry.index - self._on_disk.index >= _FLUSH_EVERY:
            self._on_disk = self.state

    def snapshot(self) -> PdState:
        """Return the state."""
        return self.state

    def restore(self, snapshot: PdState) -> None:
        """Replace the state by a snapshot."""
        self.state = self._on_disk = snapshot

    def flushed(self) -> int:
        """Return the last entry whose effect is on disk."""
        return self._on_disk.index

    def lose_unflushed(self) -> None:
        """Return to the last flush, because the process was killed."""
        self.state = self._on_disk


class _Known(Struct, frozen=True):
    region: wire.Region
    leader: str | None
    term: int


_START: Final = attrgetter("start")


class RegionTable:
    """Regions and their leaders, as reported by heartbeats. Regions never overlap, but there may be gaps.

    Heartbeats may arrive late, or come from a deposed leader. The table compares the region's version and Raft term, as
    PD's ``pkg/core/region.go`` does, and never replaces newer information by older.
    """

    def __init__(self, bootstrapped: Sequence[wire.Region]) -> None:
        self._by_id = {region.id: _Known(region, None, 0) for region in bootstrapped}
        self._in_order = sorted(bootstrapped, key=_START)

    def find(self, key: bytes, *, before: bool = False) -> wire.RegionInfo:
        """Return the region of a key, or with ``before`` that of the keys just before it, and the region's leader.

        Both are None if no known region has these keys.
        """
        place = (bisect_left if before else bisect_right)(self._in_order, key, key=_START)
        if place:
            region = self._in_order[place - 1]
            if region.reaches(key) if before else region.contains(key):
                return wire.RegionInfo(region, self._by_id[region.id].leader)
        return wire.RegionInfo(None, None)

    def heartbeat(self, region: wire.Region, leader: str, term: int) -> bool:
        """Record that ``leader`` leads the region; return False if the table has newer information."""
        known = self._by_id.get(region.id)
        if known is not None and term < known.term:
            return False
        if known is None or known.region != region:
            # After a merge and a split, the keys of the same region may all be others.
            replaced = [other for other in self._in_order if other.id == region.id or other.overlaps(region)]
            if any(other.epoch.version > region.epoch.version for other in replaced):
                return False
            for other in replaced:
                del self._by_id[other.id]
                self._in_order.remove(other)
            insort(self._in_order, region, key=_START)
        self._by_id[region.id] = _Known(region, leader, term)
        return True


UPDATE_INTERVAL_NS: Final = 50 * MILLISECOND
SAVE_INTERVAL_MS: Final = 5000
MAX_LOGICAL: Final = 1 << LOGICAL_BITS
_GUARD_MS: Final = 1  # smallest step of the physical part, and its distance from the end of the window


def first_physical(wall_ms: int, saved_ms: int) -> int:
    """Return a new PD leader's first physical time in ms: its wall clock, but above the saved limit ``saved_ms``.

    Earlier leaders may have handed out timestamps up to that limit.
    """
    return max(wall_ms, saved_ms + _GUARD_MS)


class TimestampOracle:
    """The timestamps (TSO) of one leader, after PD's ``pkg/tso/tso.go``. Times are milliseconds since 1970.

    The physical part of a timestamp follows the wall clock, the logical part counts. Timestamps stay below a window
    that was saved through Raft, and the next leader begins above that window. So they increase whatever the members'
    clocks do: a clock that jumps ahead takes them along for good, and one that jumps back is ignored.

    Attributes:
        ready: a window is open, and the leader's term has not ended.
    """

    __slots__ = ("_logical", "_physical", "_saved", "ready")

    def __init__(self) -> None:
        self.ready = False
        self._physical = 0
        self._logical = 0
        self._saved = 0

    def open(self, physical_ms: int, saved_ms: int) -> None:
        """Start handing out timestamps at ``physical_ms``, up to the persisted limit ``saved_ms``.

        ``physical_ms`` must be above the limits of all earlier leaders.
        """
        self._physical = physical_ms
        self._logical = 0
        self._saved = saved_ms
        self.ready = True

    @property
    def last(self) -> int:
        """A timestamp below all that this leader and later ones will hand out."""
        return wire.compose_ts(self._physical, self._logical)

    def generate(self, count: int) -> int:
        """Return the last of ``count`` new timestamps, or 0 if the window has no room before the next ``update``.

        ``count`` must be between 1 and ``MAX_LOGICAL - 1``.
        """
        logical = self._logical + count
        if logical >= MAX_LOGICAL:
            if not self._within(self._physical + 1):
                return 0
            self._advance(self._physical + 1)
            logical = count
        self._logical = logical
        return wire.compose_ts(self._physical, logical)

    def update(self, wall_ms: int) -> int | None:
        """Advance the physical part of the timestamps to the wall clock, or by 1 ms if the logical part runs low.

        Return None, unless the new physical time needs a higher persisted limit. Then change nothing and return that
        time, which the caller passes to ``extend`` once it has saved a new limit.
        """
        if wall_ms - self._physical > _GUARD_MS:
            physical = wall_ms
        elif self._logical > MAX_LOGICAL // 2:
            physical = self._physical + 1
        else:
            return None
        if not self._within(physical):
            return physical
        self._advance(physical)
        return None

    def extend(self, physical_ms: int, saved_ms: int) -> None:
        """Accept ``saved_ms`` as the new persisted limit for timestamps, and advance their time to ``physical_ms``."""
        self._saved = saved_ms
        self._advance(physical_ms)

    def _within(self, physical_ms: int) -> bool:
        return self._saved - physical_ms > _GUARD_MS

    def _advance(self, physical_ms: int) -> None:
        if physical_ms > self._physical:
            self._physical = physical_ms
            self._logical = 0


# etcd's heartbeat and election timeout as PD sets them, and the lease of PD's leader.
RAFT_CONFIG: Final = RaftConfig(
    heartbeat_ns=500 * MILLISECOND, election_ns=3 * SECOND, lease_ns=5 * SECOND, compact_after=50
)
_GROUP: Final = "pd"
_RETRIES: Final = 10  # of a request for timestamps, one for each update of the oracle


class PdMember(RaftNode):
    """One member. Call ``bootstrap`` before the first ``start``."""

    def __init__(self, name: str, network: SimNetwork, members: Sequence[str], raft_config: RaftConfig) -> None:
        super().__init__(name, network)
        self.raft_config = raft_config
        self._stream = network.streams("pd", name)
        self._machine = PdMachine()
        self._is_first = members[0] == name
        self.raft = Raft(self, _GROUP, members, raft_config, self._machine, RaftLog())
        self.raft.on_role_change = self._role_changed
        self._oracle = TimestampOracle()
        self._saving = False  # a window is being saved; one at a time
        self._waits = False  # for the end of the lease of the leader before
        self._bootstrapped: tuple[wire.Region, ...] = ()
        self._regions = RegionTable(())
        self._transfer_term = 0  # the last term in which this member tried to transfer its leadership

    @property
    def takeover_ns(self) -> int:
        """How long a new leader waits for the end of the last one's lease.

        That one was silent for an election timeout already. The rest is for clocks whose rates differ.
        """
        config = self.raft_config
        return max(0, config.lease_ns - config.election_ns + config.lease_ns // 10)

    def bootstrap(self, regions: Sequence[wire.Region]) -> None:
        """Set the first regions of the cluster."""
        self._bootstrapped = tuple(regions)
        last_id = max((region.id for region in regions), default=0)
        self._machine.restore(PdState(0, 0, next_id=last_id + 1))

    # Starting and stopping.

    def on_start(self) -> None:
        """Recover from disk."""
        self.raft.start(campaign=self._is_first and self.raft.log.fresh)
        self.after(UPDATE_INTERVAL_NS, self._update_oracle)

    def on_kill(self) -> None:
        """Keep only what is on disk."""
        self._end_term()
        self._oracle = TimestampOracle()
        self.disk.lose_unsynced()
        self._machine.lose_unflushed()
        self.raft.stop()

    def receive_raft(self, group: str, message: Message) -> None:  # noqa: ARG002
        """Deliver a Raft message."""
        self.raft.receive(message)

    # Leadership.

    @property
    def is_leader(self) -> bool:
        """Whether this member leads and serves timestamps."""
        leadership = self.raft.leadership
        if leadership is None or not self._oracle.ready:
            return False
        # After a failed transfer the term has no lease any more, but the leader still serves (``_confirmed``).
        return self.raft.lease_valid() or (self._transfer_term == leadership.term and leadership.transferee is None)

    @property
    def safe_point(self) -> int:
        """The safe point of garbage collection, as applied here."""
        return self._machine.state.safe_point

    @property
    def last_ts(self) -> int:
        """A timestamp below all that this member and later leaders will hand out. Meaningful only while it leads."""
        return self._oracle.last

    def transfer_leader(self, target: str | None = None) -> None:
        """Transfer the leadership to ``target``, or to any member that replied lately. Does nothing on a follower."""
        leadership = self.raft.leadership
        if leadership is None:
            return
        if target is None:
            recent = 2 * self.raft_config.heartbeat_ns
            available = [peer for peer in self.raft.others if leadership.lease.answered_within(peer, recent)]
            if not available:
                return
            target = self._stream.choice(available)
        self._transfer_term = leadership.term
        self.raft.transfer_leader(target)

    def _end_term(self) -> None:
        self._oracle.ready = False
        self._saving = self._waits = False

    def _role_changed(self) -> None:
        self._end_term()
        if self.raft.is_leader:
            self._regions = RegionTable(self._bootstrapped)
            self._open_oracle()

    # Requests.

    def handle(self, request: Any, reply: Reply) -> None:
        """Serve a client or a TiKV server."""
        request_type = type(request)
        if request_type is wire.GetTimestamps:
            # No event can come between the check of the lease and the timestamp.
            if self._oracle.ready and self.raft.lease_valid():
                last = self._oracle.generate(request.count)
                if last:
                    reply(wire.Timestamps(last))
                    return
            self._timestamps_later(request, reply, _RETRIES)
        elif not self.raft.is_leader:
            reply(wire.PdNotLeader(self.raft.leader))
        elif request_type is wire.RegionHeartbeat:
            self._regions.heartbeat(request.region, request.leader, request.term)
            reply(wire.SafePointResult(self._machine.state.safe_point))
        elif self._waits:
            reply(wire.PdNotLeader(None))
        elif request_type is wire.GetRegion:
            reply(self._regions.find(request.key, before=request.before))
        else:
            self._change_state(request, reply)

    def _change_state(self, request: Any, reply: Reply) -> None:
        """Serve a request that goes through Raft."""
        request_type = type(request)
        if request_type is wire.AskSplit:
            self._replicate(request, reply, lambda state: wire.SplitId(state.next_id - 1))
        elif request_type is wire.RaiseSafePoint:
            self._replicate(request, reply, lambda state: wire.SafePointResult(state.safe_point))
        elif request_type is wire.HoldGarbage:
            now_ms = self.wall() // MILLISECOND
            change = ServiceSafePoint(request.service, request.ts, now_ms, now_ms + 1000 * request.seconds)
            self._replicate(change, reply, lambda state: wire.SafePointResult(state.lowest_service_ts()))
        else:
            raise TypeError(f"{self.name} does not serve {request!r}")

    def _replicate(self, change: object, reply: Reply, answer: Callable[[PdState], object]) -> None:
        """Replicate a change through Raft, then reply with ``answer(state)``, or with ``PdNotLeader`` if that fails."""
        self.raft.propose(change, lambda done: reply(answer(self._machine.state) if done else wire.PdNotLeader(None)))

    # Timestamps.

    def _timestamps_later(self, request: wire.GetTimestamps, reply: Reply, retries: int) -> None:
        """Serve a timestamp request that must wait: confirm the leadership by a quorum, or retry later.

        Reply ``PdNotLeader`` if this member cannot serve as leader, or no ``retries`` are left.
        """
        if not self.raft.is_leader or self._waits or not retries:
            reply(wire.PdNotLeader(None if self.raft.leader == self.name else self.raft.leader))
        elif not self._oracle.ready:
            self.after(UPDATE_INTERVAL_NS, self._timestamps_later, request, reply, retries - 1)
        else:
            self.raft.read(partial(self._confirmed, request, reply, retries))

    def _confirmed(self, request: wire.GetTimestamps, reply: Reply, retries: int, still_leader: bool) -> None:
        """Serve a request if a quorum has confirmed, after the request arrived, that this member leads."""
        last = self._oracle.generate(request.count) if still_leader and self._oracle.ready else 0
        if last:
            reply(wire.Timestamps(last))
        elif still_leader:
            self.after(UPDATE_INTERVAL_NS, self._timestamps_later, request, reply, retries - 1)
        else:
            self.network.reached[NO_TIMESTAMP] += 1
            reply(wire.PdNotLeader(self.raft.leader))

    def _open_oracle(self) -> None:
        """As a new leader, read the persisted upper limit for timestamps, save a higher one, then serve timestamps."""
        self._saving = True
        self.raft.read(self._read_saved_window)

    def _read_saved_window(self, still_leader: bool) -> None:
        if not still_leader:
            return
        if self._machine.state.leader in {"", self.name} or self.raft.election.was_asked:
            self._open_window()
        else:
            self._waits = True
            self.after(self.takeover_ns, self._take_over, self.raft.term)

    def _take_over(self, term: int) -> None:
        """Serve in place of the last leader, whose lease has expired."""
        if self._waits and self.raft.term == term:
            self._waits = False
            self._open_window()

    def _open_window(self) -> None:
        physical_ms = first_physical(self.wall() // MILLISECOND, self._machine.state.saved_ms)
        self._save(physical_ms, self._oracle.open)

    def _update_oracle(self) -> None:
        self.after(UPDATE_INTERVAL_NS, self._update_oracle)
        if self._saving or not self.raft.is_leader:
            return
        if not self._oracle.ready:
            self._open_oracle()  # a leadership transfer made the first attempt fail
            return
        physical_ms = self._oracle.update(self.wall() // MILLISECOND)
        if physical_ms is not None:
            self._saving = True
            self._save(physical_ms, self._oracle.extend)

    def _save(self, physical_ms: int, then: Callable[[int, int], None]) -> None:
        """Persist through Raft a new upper limit for timestamps, ``SAVE_INTERVAL_MS`` after ``physical_ms``.

        Afterwards call ``then(physical_ms, limit)`` if this member still leads.
        """
        saved_ms = physical_ms + SAVE_INTERVAL_MS

        def done(applied: bool) -> None:
            self._saving = False
            if applied:
                then(physical_ms, saved_ms)

        self.raft.propose(SaveWindow(saved_ms, self.name), done)
