"""Planted bugs of Raft: leases, the log on disk, majorities.

They are bugs of TiKV alone, because real PD uses another implementation of Raft.
"""

import functools
from collections.abc import Callable
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.cluster.sim.bugs.bug import Bug
from quorumquake.cluster.sim.lease import LeaderLease
from quorumquake.cluster.sim.pd import PdMember
from quorumquake.cluster.sim.raft import Raft
from quorumquake.cluster.sim.raft_leader import Leadership, Progress
from quorumquake.cluster.sim.raft_messages import AppendReply, HeartbeatReply, Message
from quorumquake.harness.core.time import SECOND

# Cycles that contradict only the order of operations in real time.
AGAINST_TIME: Final = tuple(
    f"{cycle}-{order}" for cycle in ("G-single", "G-nonadjacent", "G2-item") for order in ("realtime", "process")
)


def in_tikv(wrong: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a deliberately faulty Raft function so that only TiKV servers use it, while PD calls the original.

    The function's second argument must be the ``Raft`` or the ``Leadership``.
    """

    @functools.wraps(wrong)
    def choose(right: Callable[..., Any], member: Raft | Leadership, *args: Any, **kwargs: Any) -> Any:
        raft = member._raft if isinstance(member, Leadership) else member
        if isinstance(raft.node, PdMember):
            return right(member, *args, **kwargs)
        return wrong(right, member, *args, **kwargs)

    return choose


WALL_CLOCK_LEASE: Final = Bug(
    "wall-clock-lease",
    "The leader's lease compares wall clocks of different nodes.",
    "tikv#964 (a lease that depends on clocks)",
    # A deposed leader returns old values. On their own they contradict only real time. Together with current values of
    # other regions they are an inconsistent snapshot: a cycle without time.
    expects=(*AGAINST_TIME, "G-single", "G-nonadjacent", "stale-read"),
    needs=("partition", "clock"),
)


@WALL_CLOCK_LEASE.replaces(Leadership, "begin")
@in_tikv
def _measure_by_wall_clock(right: Callable[..., None], leadership: Leadership) -> None:
    raft = leadership._raft
    leadership.lease = LeaderLease(raft.node.wall, raft.config.lease_ns, raft.others)
    right(leadership)


@WALL_CLOCK_LEASE.replaces(Raft, "send")
@in_tikv
def _reply_with_own_wall_clock(right: Callable[..., None], raft: Raft, peer: str, message: Message) -> None:
    if isinstance(message, AppendReply | HeartbeatReply):
        message = replace(message, sent=raft.node.wall())
    right(raft, peer, message)


UNSYNCED_LOG: Final = Bug(
    "unsynced-log",
    "Raft members acknowledge entries before syncing them, so a kill loses them.",
    "tikv#994, etcd#14370 (entries acknowledged before the log was synced)",
    expects=("lost-update",),
    needs=("kill",),
)
_BACKGROUND_SYNC_NS: Final = 5 * SECOND


@UNSYNCED_LOG.replaces(Raft, "entries_written")
@in_tikv
def _acknowledge_at_once(right: Callable[..., None], raft: Raft, then: Callable[[], object]) -> None:
    then()


@UNSYNCED_LOG.replaces(Raft, "stable")
@in_tikv
def _last_entry_in_memory(right: Callable[..., int], raft: Raft) -> int:
    return raft.log.last_index


@UNSYNCED_LOG.replaces(Raft, "start")
@in_tikv
def _sync_in_background(right: Callable[..., None], raft: Raft, *, campaign: bool = False) -> None:
    def sync() -> None:
        raft.sync(lambda: None)
        raft.node.after(_BACKGROUND_SYNC_NS, sync)

    right(raft, campaign=campaign)
    raft.node.after(_BACKGROUND_SYNC_NS, sync)


MINORITY_LEADER: Final = Bug(
    "minority-leader",
    "A leader without a quorum commits entries that only it has.",
    "tikv#9070 (a proposal is confirmed before it is committed)",
    expects=("lost-update",),
    needs=("partition",),
)


@MINORITY_LEADER.replaces(Leadership, "_counted")
@in_tikv
def _count_only_who_answers(right: Callable[..., Any], leadership: Leadership) -> list[Progress]:
    recent = 2 * leadership._raft.config.heartbeat_ns
    return [
        progress for peer, progress in leadership._progress.items() if leadership.lease.answered_within(peer, recent)
    ]


@MINORITY_LEADER.replaces(Leadership, "_heartbeat_tick")
@in_tikv
def _commit_after_each_heartbeat(right: Callable[..., None], leadership: Leadership) -> None:
    """Send heartbeats by the original method ``right``, then try to advance the commit index.

    With this planted bug, the set of followers that count for a majority may have changed.
    """
    right(leadership)
    leadership._advance_commit()
