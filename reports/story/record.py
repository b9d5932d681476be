"""The recorded facts of a story, which prove where a write was. No inference may contradict these facts."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from quorumquake.harness.history.fault_table import kind_row
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.traced_request import TracedRequest
from quorumquake.reports.story.events import Change, RegionEvent
from quorumquake.reports.story.names import Names
from quorumquake.reports.story.requests import StoryRequests, ended, succeeded
from quorumquake.reports.story.steps import request_title


@dataclass(frozen=True)
class Record:
    """What the clients and servers recorded of a story.

    Attributes:
        faults: all faults of the run.
        locked: for each store, the start_ts of the lock that it held on the story's key when the records were saved.
        lacking: the stores whose saved records certainly lack the version that was due.
    """

    requests: StoryRequests
    events: Sequence[RegionEvent]
    names: Names
    faults: Sequence[InjectedFault] = ()
    locked: Mapping[str, int] = field(default_factory=dict)
    lacking: Collection[str] = ()

    def last(self, change: Change, until: int, *, node: str = "", region: int = 0) -> RegionEvent | None:
        """Return the last event of this kind up to the time ``until``, optionally only of one node or region."""
        found = [event for event in self.events if event.change is change and event.time <= until]
        return next((event for event in found[::-1] if node in ("", event.node) and region in (0, event.region)), None)

    def title(self, request: TracedRequest) -> str:
        """Return ``T7's Prewrite of account 3``."""
        direction = "reverse " if "reverse" in request.modes else ""
        return f"{self.names.sender(request)}'s {direction}{request_title(request, self.requests.key)}"

    def sightings(self, start_ts: int, key: bytes | None, store: str = "") -> list[TracedRequest]:
        """Return the requests whose answers prove that a store had a transaction's write of a key, the earliest first.

        With ``store``, an address, only the answers of that store count.
        """
        found = [
            request for request in self.requests.all if store in ("", request.store) and _shows(request, start_ts, key)
        ]
        return sorted(found, key=ended)

    def snapshot_before(self, blind: TracedRequest, prewrite: TracedRequest) -> RegionEvent | None:
        """Return the last Raft snapshot that the store of ``blind`` had restored in a region of these two requests."""
        store = self.names.store(blind)
        found = (
            self.last(Change.SNAPSHOT, ended(blind), node=store, region=request.region) for request in (blind, prewrite)
        )
        return max(filter(None, found), key=lambda snapshot: snapshot.time, default=None)

    def held_before(self, read: TracedRequest, prewrite: TracedRequest) -> TracedRequest | None:
        """Return the last proof that a read's store had the write before the read; None if a snapshot came between."""
        own = self.sightings(prewrite.start_ts, self.requests.key, read.store)
        last = next((sighting for sighting in own[::-1] if ended(sighting) <= read.sent), None)
        snapshot = self.snapshot_before(read, prewrite)
        return last if last and (snapshot is None or snapshot.time < ended(last)) else None

    def held_after(self, time: int, blind: TracedRequest, start_ts: int, key: bytes | None) -> bool:
        """Whether the store of ``blind`` showed the write after a time, without a new prewrite since that request."""
        again = [prewrite for prewrite in self.requests.of_type("Prewrite", start_ts) if key in prewrite.keys]
        renewed = min((prewrite.sent for prewrite in again if prewrite.sent > blind.sent), default=None)
        shown = [ended(sighting) for sighting in self.sightings(start_ts, key, blind.store) if ended(sighting) > time]
        if renewed is not None:
            return any(shown_at < renewed for shown_at in shown)
        return bool(shown) or (key == self.requests.key and self.locked.get(self.names.store(blind)) == start_ts)

    def power_loss(self, store: str, since: int, until: int) -> InjectedFault | None:
        """Return a verified power loss of a store that was in force at some time from ``since`` to ``until``."""
        losses = (fault for fault in self.faults if kind_row(fault.kind).disk == "loses-power" and fault.verified)
        during = (loss for loss in losses if loss.start_ns <= until and since <= loss.end_ns)
        return next((loss for loss in during if store in loss.targets), None)


def _shows(request: TracedRequest, start_ts: int, key: bytes | None) -> bool:
    """Whether a store's answer proves that it had the lock or the version that a transaction wrote to a key."""
    if request.answer is None or key is None:
        return False
    locks = [lock for lock in request.answer.locks if lock.kind != "PessimisticLock"]
    if any(lock.start_ts == start_ts and lock.key == key for lock in locks):
        return True
    if request.locks_of != start_ts or not succeeded(request) or key not in (request.keys or (request.primary,)):
        return False
    is_committed = request.type == "CheckTxnStatus" and request.answer.status == "committed"
    return request.type in ("Prewrite", "Commit") or is_committed
