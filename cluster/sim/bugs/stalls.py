"""Planted bugs that only the probes see: the cluster stops serving, or a replica is wrong where no client reads."""

from collections.abc import Callable
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.bugs.bug import Bug
from quorumquake.cluster.sim.node import Reply
from quorumquake.cluster.sim.pd import PdMember
from quorumquake.cluster.sim.peer import Peer, Ticket
from quorumquake.cluster.sim.raft_follower import Election
from quorumquake.cluster.sim.raft_leader import Leadership
from quorumquake.cluster.sim.region_machine import RegionMachine, RegionSnapshot
from quorumquake.cluster.sim.replica_reads import Resolver
from quorumquake.cluster.sim.tikv import TikvServer

_LONG_FAULT: Final = frozendict({"nemesis": "outage", "deep": True, "rate": 2, "time_limit": "120s"})
_SHORT_FAULTS: Final = frozendict({"nemesis": "partition", "probes": True, "deep": True, "time_limit": "20s"})

SLEEPING_FOLLOWERS: Final = Bug(
    "sleeping-followers",
    "A follower that knows its region's leader never campaigns, so a region whose leader is gone gets no new one.",
    "tikv#18916 (the followers of a hibernating region do not campaign while the leader's disk hangs)",
    expects=("stalled-region",),
    needs=("outage",),
    options=_LONG_FAULT,
)
PD_KEEPS_LEASE: Final = Bug(
    "pd-keeps-lease",
    "The members of PD never see the lease of their leader expire, so they do not replace it when it is gone.",
    "pd#10746 (a leader whose disk hangs renews its lease through a healthy member)",
    expects=("stalled-timestamps",),
    needs=("outage",),
    options=_LONG_FAULT,
)


def _trust_the_leader_in(role: type) -> Callable[..., None]:
    def campaign(right: Callable[..., None], election: Election, *, force: bool = False) -> None:
        if force or election._raft.leader is None or not isinstance(election._raft.node, role):
            right(election, force=force)

    return campaign


SLEEPING_FOLLOWERS.replaces(Election, "campaign")(_trust_the_leader_in(TikvServer))
PD_KEEPS_LEASE.replaces(Election, "campaign")(_trust_the_leader_in(PdMember))

RESOLVED_TS_NEEDS_ALL: Final = Bug(
    "resolved-ts-needs-all",
    "A leader advances its resolved timestamp only if all followers confirm it, and not just a majority.",
    "tikv#19768 (writes commit while the resolved timestamp stands still)",
    expects=("stalled-resolved-ts",),
    needs=("outage",),
    options=_LONG_FAULT,
)


@RESOLVED_TS_NEEDS_ALL.replaces(Resolver, "_advance")
def _wait_for_all(right: Callable[..., None], resolver: Resolver, peer: Peer, ts: int, leads: bool) -> None:
    raft = peer.raft
    if raft.leadership and all(
        raft.leadership.lease.answered_within(to, raft.config.election_ns) for to in raft.others
    ):
        right(resolver, peer, ts, leads)


SNAPSHOT_CANCELLED: Final = Bug(
    "snapshot-cancelled",
    "A leader cancels each snapshot, so a replica that has missed a part of the log never catches up.",
    "tikv#18872 (each snapshot is cancelled after a forced cut of the entry cache)",
    expects=("stalled-replica",),
    needs=("outage",),
    options=_LONG_FAULT,
)


@SNAPSHOT_CANCELLED.replaces(Leadership, "_send_snapshot")
def _send_no_snapshot(right: Callable[..., None], leadership: Leadership, *args: Any) -> None:
    if isinstance(leadership._raft.node, PdMember):
        right(leadership, *args)


LEAKED_LATCH: Final = Bug(
    "leaked-latch",
    "A command that loses its leader keeps its latches, so its keys take no write when that replica leads again.",
    "",
    expects=("stalled-key",),
    needs=("partition",),
    options=_SHORT_FAULTS,
)


@LEAKED_LATCH.replaces(Peer, "_finish")
def _keep_the_latches(right: Callable[..., None], peer: Peer, ticket: Ticket, reply: Reply, answer: Any) -> None:
    if isinstance(answer, wire.StaleCommand):
        reply(answer)
    else:
        right(peer, ticket, reply, answer)


SNAPSHOT_ONLY_VALUES: Final = Bug(
    "snapshot-only-values",
    "A snapshot lacks the records of rollbacks and of committed locks, which no read returns.",
    "",
    expects=("diverged-records",),
    needs=("partition",),
    options=_SHORT_FAULTS,
)


@SNAPSHOT_ONLY_VALUES.replaces(RegionMachine, "snapshot")
def _drop_other_records(right: Callable[[RegionMachine], RegionSnapshot], machine: RegionMachine) -> RegionSnapshot:
    snapshot = right(machine)
    write = {
        key: tuple(record for record in records if record.kind in ("put", "delete"))
        for key, records in snapshot.data.write.items()
    }
    return replace(snapshot, data=replace(snapshot.data, write=write))
