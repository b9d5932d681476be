"""Single requests to single servers, without the routing and the retries of a client library.

Servers are named as nodes, and keys are those of clients. A server's failure is part of the result. A method raises
only ``EnvironmentFailure``, and only if the harness itself cannot ask.
"""

from typing import Literal, Protocol

import msgspec

from quorumquake.harness.records.stalls.probes import LockState, ReplicaRecords, ReplicaState

Outcome = Literal[
    "served",  # also a write conflict, which proves that the key takes writes
    "not-leader",  # or the store has no such replica
    "stale-route",  # the region has another epoch or range
    "locked",
    "refused",  # any other error of the server, such as ServerIsBusy
    "unreachable",
    "timeout",
    "unsupported",  # the server lacks the call, or rejects its arguments
]


class Route(msgspec.Struct, frozen=True):
    """A region as PD knows it.

    Attributes:
        start, end: its key range within the run's keyspace; an empty ``end`` follows all keys.
        epoch: the versions of its range and of its members.
        leader: empty if PD knows none.
        peers: the id of the replica on each store, including learners.
        voters: the sets of voters that each need a majority; there are two during joint consensus.
        lags: the leader has reported a replica as pending, so PD would refuse a merge.
        witnesses: the stores whose replicas keep only the log, and serve no reads.
    """

    id: int
    start: bytes
    end: bytes
    epoch: tuple[int, int]
    leader: str
    peers: dict[str, int]
    voters: tuple[tuple[str, ...], ...]
    lags: bool = False
    witnesses: tuple[str, ...] = ()

    def contains(self, key: bytes) -> bool:
        """Return whether the key is in the region."""
        return self.start <= key and (not self.end or key < self.end)


class MetLock(msgspec.Struct, frozen=True):
    """A lock that a request met. ``details`` is what ``Probes.resolve`` needs."""

    start_ts: int
    details: bytes


class Answer(msgspec.Struct, frozen=True):
    """The result of a request.

    Attributes:
        error: one short line, unless it was served.
        leader: the leader that a server names with ``not-leader``, if it knows one.
        ts: the timestamp that was asked for.
    """

    outcome: Outcome
    error: str = ""
    leader: str = ""
    ts: int = 0
    lock: MetLock | None = None


class SafeTs(msgspec.Struct, frozen=True):
    """The timestamp up to which a replica serves stale reads.

    Attributes:
        silent_ms: for how long no leader has sent the replica a safe timestamp.
        is_paused: the replica does not advance its safe timestamp, as during a snapshot or a merge.
    """

    ts: int
    silent_ms: int = 0
    is_paused: bool = False


class Probes(Protocol):
    """The requests of the probes. Many may run at a time. Without ``limit_s``, a call takes a few seconds at most."""

    async def members(self) -> list[str]:
        """Return the members of PD, also while PD does not answer."""
        ...

    async def routes(self, member: str) -> list[Route] | str:
        """Return the regions of the run's keyspace in the order of their keys, or why this member gives none."""
        ...

    async def ping(self, node: str, limit_s: float) -> bool:
        """Return whether a store or a member of PD answers a call that needs no leader, and wakes no region."""
        ...

    async def timestamp(self, member: str, limit_s: float) -> Answer:
        """Ask one member of PD for a timestamp."""
        ...

    async def wall_ms(self, member: str) -> int | None:
        """Return the time of a member's own clock, which may be rounded down; None if it does not say."""
        ...

    async def member_state(self, member: str) -> ReplicaState | str:
        """Return the Raft state that a member of PD reports, or why it reports none."""
        ...

    async def write(self, route: Route, store: str, key: bytes, ts: int, limit_s: float) -> Answer:
        """Read an unused key, and commit a lock of it in one phase. That passes Raft, and writes no value."""
        ...

    async def read(self, route: Route, store: str, key: bytes, ts: int, limit_s: float) -> Answer:
        """Read a key on any replica, as a follower read does."""
        ...

    async def lock(self, route: Route, store: str, key: bytes, ts: int, limit_s: float) -> Answer:
        """Read a key, lock it pessimistically without waiting, and release it. That leaves no record."""
        ...

    async def oldest_lock(self, route: Route, store: str, max_ts: int) -> Answer:
        """Return ``locked`` with a region's oldest lock up to ``max_ts``, or ``served`` if it has none."""
        ...

    async def resolve(self, lock: MetLock) -> LockState:
        """Resolve a lock as a writer would, unless it is alive."""
        ...

    async def resolved_ts(self, route: Route, store: str) -> Answer:
        """Ask a region's leader for its resolved timestamp, which is 0 while it tracks none."""
        ...

    async def safe_ts(self, route: Route, store: str) -> SafeTs | Answer:
        """Return the safe timestamp of any replica, without waking it."""
        ...

    async def replica(self, route: Route, store: str) -> ReplicaState | Answer:
        """Return the state of a replica without waking it; ``not-leader`` if the store has none."""
        ...

    async def cancel_orders(self) -> None:
        """Stop PD's balancing, and cancel the moves, splits and merges that it has scheduled, if PD answers."""
        ...

    async def transfer_leader(self, route: Route, store: str) -> bool:
        """Order a transfer, and return whether the order was accepted."""
        ...

    async def safe_point(self) -> int | None:
        """Return the highest safe point of garbage collection that PD has; None if it does not say."""
        ...

    async def records(self, route: Route, store: str, above_ts: int, limit_s: float) -> ReplicaRecords | str:
        """Return the records of a replica that has the route's epoch and is complete, or why there are none."""
        ...
