"""The replies of the Go process that sends the requests of probes: see ``cluster/go/stalls``."""

import msgspec

from quorumquake.cluster.api.stalls import MetLock, Outcome
from quorumquake.harness.records.stalls.probes import LockState, ReplicaRecords


class RegionView(msgspec.Struct, frozen=True):
    """A ``Route`` with ids instead of the names of stores."""

    id: int
    epoch: tuple[int, int]
    leader: int
    peers: dict[int, int]
    voters: list[list[int]]
    start: bytes = b""
    end: bytes = b""
    lags: bool = False
    witnesses: list[int] = []


class StoreView(msgspec.Struct, frozen=True):
    """A store that is no tombstone."""

    id: int
    address: str
    status_address: str


class MemberView(msgspec.Struct, frozen=True):
    """The Raft state that the etcd inside a member of PD reports."""

    id: int
    term: int
    committed: int
    applied: int


class ProbeReply(msgspec.Struct, frozen=True):
    """The reply to any request. ``leader`` is the id of a store or of a member of PD, or 0."""

    outcome: Outcome
    error: str = ""
    id: int = 0
    leader: int = 0
    ts: int = 0
    silent_ms: int = 0
    is_paused: bool = False
    lock: MetLock | None = None
    lock_state: LockState = "untried"
    regions: list[RegionView] = []
    stores: list[StoreView] = []
    member: MemberView | None = None
    records: ReplicaRecords | None = None
