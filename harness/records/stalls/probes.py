"""The entries of ``probes.jsonl``: what the probes saw, and under which faults. Times are ns since the run began."""

from typing import Final, Literal

import msgspec

from quorumquake.harness.core.record import Record
from quorumquake.harness.records.stalls.bound import Timers

Kind = Literal[
    "timestamps", "region", "key", "resolved-ts", "replica", "library",
    "member", "route", "agreement", "read", "safe-ts",
]  # fmt: skip
# The kinds of the first look, which writes nothing, and what one probe of each is called.
WITHOUT_WRITE: Final[frozendict[str, str]] = frozendict({
    "member": "member of PD",
    "route": "region in PD",
    "agreement": "replica",
    "read": "read",
    "safe-ts": "safe timestamp",
})
Subject = tuple[Kind, int, str]  # an attempt's kind, region and name
LockState = Literal[
    "untried",  # the probes must not resolve it yet, or have no client for that
    "alive",  # by PD's time
    "resolved",  # a store has acknowledged its removal
    "undecided",  # the attempt to resolve it failed
]


class ReplicaState(msgspec.Struct, frozen=True, omit_defaults=True):
    """The Raft state that a replica reports.

    Attributes:
        role: ``leader``, ``follower``, ``candidate`` or ``precandidate``.
        leader: the store that it takes for the leader; empty if it knows none.
        last, committed, applied: positions in the Raft log.
        epoch: the versions of the region's range and of its members.
        peer: the id of the replica. A replica that leaves a store and returns has a new one.
        merges_into: the target of a merge that is prepared and has not ended; else 0.
    """

    role: str
    term: int
    leader: str
    last: int
    committed: int
    applied: int
    epoch: tuple[int, int]
    peer: int = 0
    merges_into: int = 0
    hibernates: bool = False


class ReplicaRecords(msgspec.Struct, frozen=True):
    """A replica's locks, and its write records above a safe point.

    Attributes:
        applied: its applied index before and after the scan.
        keys: for each key that has such records, a short text that is equal if the records and their values are.
    """

    applied: tuple[int, int]
    keys: dict[str, str]


class Attempt(msgspec.Struct, frozen=True, omit_defaults=True):
    """One probe.

    Attributes:
        region: the region's id; 0 for PD.
        name: the key, the store of the replica, or the member of PD; else empty.
        node: the server that was asked last.
        error: why it did not serve; empty if it did.
        is_late: an earlier probe was served after its deadline.
        mark: a position whose change is progress: an applied index, a resolved timestamp, the identity of a lock, or
            the epoch that a store has rejected.
        lock: the state of the lock that is in the way, if one is.
        leaders: the servers that may lead, as far as PD and the answers say.
        voters: the sets of voters that each need a majority; two sets while the members change. Empty if the
            probe itself was at fault.
        epoch: the region's epoch, as PD knows it.
        replicas: once the bound has passed, each store's replica, or why there is none. Earlier attempts have
            only the leader's state, and only while its disk hangs.
        failures: for the kind ``library``, the start times of the client library's last failed operations on the key.
        has_vanished: after the bound, PD has just named the region's stores, and each says that it has no replica.
        deadline_ms: for how long it may fail; 0 stands for the bound.
    """

    kind: Kind
    region: int = 0
    name: str = ""
    node: str = ""
    error: str = ""
    is_late: bool = False
    mark: int = 0
    lock: LockState | None = None
    leaders: tuple[str, ...] = ()
    voters: tuple[tuple[str, ...], ...] = ()
    epoch: tuple[int, int] | None = None
    replicas: dict[str, ReplicaState | str] | None = None
    failures: tuple[int, ...] = ()
    has_vanished: bool = False
    deadline_ms: int = 0

    @property
    def subject(self) -> Subject:
        """The identity of the probed thing, under which the checker follows its progress."""
        return self.kind, self.region, self.name

    @property
    def states(self) -> dict[str, ReplicaState]:
        """The ``replicas`` that have reported their state."""
        return {node: state for node, state in (self.replicas or {}).items() if isinstance(state, ReplicaState)}


class Conditions(msgspec.Struct, frozen=True, omit_defaults=True):
    """What the harness's faults do to the servers.

    Attributes:
        gone: the servers that are dead or frozen, or whose disk hangs.
        weak: the servers whose disk is slow or full, or which the clients cannot reach.
        cuts: the links that are cut, each from a server to another.
        excuses: the other faults, such as those of messages and clocks, and faults that begin or end just now.
    """

    gone: tuple[str, ...] = ()
    weak: tuple[str, ...] = ()
    cuts: tuple[tuple[str, str], ...] = ()
    excuses: tuple[str, ...] = ()


class Begin(msgspec.Struct, frozen=True, tag="begin"):
    """The first entry. ``knows_faults`` is false on a cluster that the run did not create."""

    timers: Timers
    bound_ms: int
    knows_faults: bool


class Sweep(msgspec.Struct, frozen=True, tag="sweep", omit_defaults=True):
    """Probes that ran at the same time.

    Attributes:
        lag_ms: the longest that the harness itself waited for a processor or for its disk.
        answers_ms: how long each server took to answer another call; one that did not answer is missing.
    """

    start: int
    end: int
    lag_ms: int
    answers_ms: dict[str, int]
    conditions: Conditions
    attempts: list[Attempt]


class Comparison(msgspec.Struct, frozen=True, tag="comparison"):
    """The records of a region on each store, or why there are none. Only the first keys that differ are kept."""

    time: int
    region: int
    safe_point: int
    replicas: dict[str, ReplicaRecords | str]


class FirstLook(msgspec.Struct, frozen=True, tag="first-look"):
    """What the sweeps before the first write of ``settle`` have shown.

    Attributes:
        passed: how many subjects of each kind have passed.
        unjudged: how many the cluster cannot show or does not promise, by their name and the reason.
        undecided: likewise, how many have neither passed nor proved a stall in their time.
    """

    start: int
    end: int
    passed: dict[str, int]
    unjudged: dict[str, int]
    undecided: dict[str, int] = {}


class End(msgspec.Struct, frozen=True, tag="end"):
    """The last entry. ``failure`` says why the probes ended early."""

    failure: str = ""


Entry = Begin | Sweep | Comparison | FirstLook | End
PROBES: Final = Record[Entry]("probes.jsonl", Entry)
