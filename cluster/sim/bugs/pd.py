"""Planted bugs of PD: timestamps that go back when its leader changes."""

from collections.abc import Callable
from typing import Any, Final

from quorumquake.cluster.sim import pd, wire
from quorumquake.cluster.sim.bugs.bug import Bug
from quorumquake.cluster.sim.bugs.raft import AGAINST_TIME
from quorumquake.cluster.sim.node import Reply
from quorumquake.cluster.sim.pd import PdMember
from quorumquake.cluster.sim.raft_leader import Leadership

TSO_FALLBACK: Final = Bug(
    "tso-fallback",
    "A new PD leader starts from its own clock instead of the saved window, so timestamps go back.",
    "pd#3423 (the timestamps of a new leader are reset after it has read the saved window)",
    # An old snapshot is consistent, so it contradicts only real time or the order of one process.
    expects=AGAINST_TIME,
    needs=("clock", "pd"),
)


@TSO_FALLBACK.replaces(pd, "first_physical")
def _ignore_the_saved_window(right: Callable[[int, int], int], wall_ms: int, saved_ms: int) -> int:
    return right(wall_ms, 0)


_GOES_BACK: Final = ("out-of-order", "duplicated")

TSO_WITHOUT_SYNC: Final = Bug(
    "tso-without-sync",
    "A PD member that leads again continues with the timestamps of its earlier term.",
    "pd#4884, pd#8836, pd#8889 (a leader does not read the saved window before its second term)",
    expects=_GOES_BACK,
    needs=("pd",),
    workload="tso",
)


@TSO_WITHOUT_SYNC.replaces(PdMember, "_open_oracle")
def _continue_after_the_last_term(right: Callable[[PdMember], None], member: PdMember) -> None:
    if member._oracle._physical:
        member._oracle.ready = True
    else:
        right(member)


TSO_WITHOUT_LEASE: Final = Bug(
    "tso-without-lease",
    "A PD leader hands out timestamps until it learns of the next one, whether or not its lease is valid.",
    "pd#1661 (a leader that was paused or cut off serves beside the next one)",
    expects=_GOES_BACK,
    needs=("partition", "network"),  # clients that lose a request look for another leader
    workload="tso",
    options={"rate": 150, "nemesis_interval": "500ms"},
)


@TSO_WITHOUT_LEASE.replaces(PdMember, "handle")
def _serve_without_lease(right: Callable[..., None], member: PdMember, request: Any, reply: Reply) -> None:
    serves = isinstance(request, wire.GetTimestamps) and member._oracle.ready
    if serves and (last := member._oracle.generate(request.count)):
        reply(wire.Timestamps(last))
    else:
        right(member, request, reply)


@TSO_WITHOUT_LEASE.replaces(Leadership, "_check_quorum")
def _never_resign(right: Callable[[Leadership], None], leadership: Leadership) -> None:
    if not isinstance(leadership._raft.node, PdMember):
        right(leadership)
