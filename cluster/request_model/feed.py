"""The change feed. Its live rows come from comparing each key before and after a request."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from quorumquake.cluster.request_model.reads import short
from quorumquake.cluster.request_model.records import (
    CHANGES,
    NO_ROW,
    PROTECTED,
    ROLLBACK,
    Lock,
    Records,
    Write,
    message,
)
from quorumquake.harness.records.fuzz.requests import END, Message

_OP_TYPES: Final = frozendict({"Put": "PUT", "Del": "DELETE"})
_LAST_OF_TICDC: Final = 255  # a higher txn_source marks the writes of other tools, which no feed delivers


@dataclass(slots=True)
class Subscription:
    """An open feed, with the events that its client has not yet drained."""

    start_key: str
    end_key: str
    filter_loop: bool
    events: list[Message] = field(default_factory=list)
    ended: bool = False

    def covers(self, key: str) -> bool:
        """Return whether a key is in the feed's range."""
        return self.start_key <= key < self.end_key

    def wants(self, event: Message) -> bool:
        """Return whether the feed delivers a row."""
        source = event.get("txn_source", 0)
        return self.covers(event["key"]) and source <= (0 if self.filter_loop else _LAST_OF_TICDC)


class Feed(Records):
    """Serves the subscriptions."""

    def __init__(self) -> None:
        super().__init__()
        self.subscriptions: dict[int, Subscription] = {}

    def subscribe(self, request: Message) -> Message:
        """Answer ``subscribe`` with the incremental scan."""
        feed = Subscription(
            request.get("start_key", ""), request.get("end_key") or END, bool(request.get("filter_loop"))
        )
        self.subscriptions[request.get("id", 0)] = feed
        checkpoint_ts = request.get("checkpoint_ts", 0)
        events = [event for key in sorted(self.rows) for event in self.scanned_events(key, checkpoint_ts)]
        return {"events": [*filter(feed.wants, events), {"type": "INITIALIZED"}]}

    def abandon_scan(self, _: Message) -> Message:
        """Answer ``abandon-scan``, which leaves nothing behind."""
        return {}

    def scanned_events(self, key: str, checkpoint_ts: int) -> Iterator[Message]:
        """Yield the rows of the incremental scan for one key."""
        row = self.rows[key]
        if row.exclusive and row.exclusive.kind in CHANGES:
            yield self.prewrite_event(key, row.exclusive)
        for write in row.writes:
            if write.commit_ts > checkpoint_ts and write.kind in CHANGES:
                yield self.committed_event(key, write)

    def publish(self) -> None:
        """Send the changes of the current request to the subscriptions."""
        for key, row in self.rows.items():
            if row is not self.before.get(key):
                for event in self.live_events(key):
                    for feed in self.subscriptions.values():
                        if not feed.ended and feed.wants(event):
                            feed.events.append(dict(event))

    def live_events(self, key: str) -> Iterator[Message]:
        """Yield the rows for the changes of one key."""
        before, row = self.before.get(key, NO_ROW), self.rows[key]
        known = {(write.start_ts, write.commit_ts) for write in before.writes}
        for write in row.writes:
            if write in before.writes:
                continue
            if write.kind == ROLLBACK or (write.start_ts, write.commit_ts) in known:
                yield message(start_ts=write.commit_ts, type="ROLLBACK", key=key, value=write.protected and PROTECTED)
            elif write.kind in CHANGES:
                yield self.committed_event(key, write) if write.one_phase else self.commit_event(key, write)
        lock, old = row.exclusive, before.exclusive
        if lock and lock != old and lock.kind in CHANGES:
            # TiKV repeats the row if only the lock's fields change, unless the value is stored apart.
            rewritten = old and (old.kind, old.generation) == (lock.kind, lock.generation)
            if not rewritten or short(lock.value) == lock.value:
                yield self.prewrite_event(key, lock)

    def prewrite_event(self, key: str, lock: Lock) -> Message:
        """Return the row for a lock."""
        old_value = self.old_value(key, max(lock.start_ts, lock.for_update_ts))
        return _event("PREWRITE", key, lock, value=lock.value, old_value=old_value)

    def commit_event(self, key: str, write: Write) -> Message:
        """Return the row for the commit of a lock."""
        return _event("COMMIT", key, write, commit_ts=write.commit_ts, value=short(write.value))

    def committed_event(self, key: str, write: Write) -> Message:
        """Return the row for a commit whose prewrite the feed does not report."""
        old_value = self.old_value(key, write.commit_ts - 1)
        return _event("COMMITTED", key, write, commit_ts=write.commit_ts, value=write.value, old_value=old_value)

    def old_value(self, key: str, ts: int) -> str:
        """Return the value that a key had at ``ts``."""
        write = self.row(key).visible(ts)
        return write.value if write else ""

    def end_feeds(self, error: str) -> None:
        """Send an error to each subscription, and no more rows after it."""
        for feed in self.subscriptions.values():
            if not feed.ended:
                feed.events.append({"error": error})
                feed.ended = True

    def resolved_ts(self, feed: Subscription) -> int:
        """Return the timestamp up to which the feed has every commit."""
        locks = (row.exclusive for key, row in self.rows.items() if feed.covers(key))
        return min([self.pd_ts, *(lock.start_ts for lock in locks if lock and lock.kind in CHANGES)])

    def drain(self, request: Message) -> Message:
        """Answer ``drain``. An error ends every wait."""
        feed = self.subscriptions.get(request.get("id", 0))
        if not feed:
            return {"stalled": True}
        if request.get("close"):
            del self.subscriptions[request.get("id", 0)]
        if request.get("resolved") and not feed.ended:
            self.raise_max_ts(self.pd_ts)
            feed.events.append({"resolved": self.resolved_ts(feed)})
        ends = [index + 1 for index, event in enumerate(feed.events) if _is_awaited(event, request)]
        count = ends[0] if ends else len(feed.events)
        events, feed.events = feed.events[:count], feed.events[count:]
        waits = any(request.get(name) for name in ("marker", "resolved", "ended"))
        return message(events=events, stalled=waits and not ends)


def _event(kind: str, key: str, record: Lock | Write, **fields: object) -> Message:
    op_type = _OP_TYPES[record.kind]
    return message(start_ts=record.start_ts, type=kind, op_type=op_type, key=key, txn_source=record.source, **fields)


def _is_awaited(event: Message, request: Message) -> bool:
    if "resolved" in event:
        return event["resolved"] >= request["resolved"]
    return "error" in event or (event["type"] == "ROLLBACK" and event["start_ts"] == request.get("marker"))
