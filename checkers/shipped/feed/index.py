"""The versions and the old values of each key in the record of the change feed, for the proofs of known bugs."""

import math
from collections import defaultdict
from collections.abc import Iterable
from typing import NamedTuple

from quorumquake.harness.records import feed
from quorumquake.harness.records.commits import ABSENT, Attempt, Began, Outcome, Tick


class Version(NamedTuple):
    """A committed value of a key."""

    commit_ts: int
    value: str


class SentRow(NamedTuple):
    """An old value that a store has sent. Its subscription was initialized by ``subscribed_ns`` at the latest."""

    old_value: str
    store: str
    subscribed_ns: float


class FeedIndex:
    """Holds a whole record in memory, so make it only for a run with an anomaly of the feed."""

    def __init__(self, entries: Iterable[feed.Entry]) -> None:
        self._began = Began(0, {}, "")
        self._values: defaultdict[str, dict[int, str]] = defaultdict(dict)  # by key and start_ts
        self._commits: dict[int, int] = {}
        self._rows: defaultdict[tuple[str, int], list[tuple[int, str]]] = defaultdict(list)
        self._stores: dict[int, str] = {}
        self._subscribed: dict[int, int] = {}
        initialized: list[int] = []  # since the last tick
        for entry in entries:
            match entry:
                case Began():
                    self._began = entry
                case Attempt():
                    for key in entry.writes.keys() - entry.optional:
                        self._values[key][entry.start_ts] = entry.writes[key]
                case Outcome():
                    self._commits[entry.start_ts] = entry.commit_ts
                case feed.Opened():
                    self._stores[entry.subscription] = entry.store
                case feed.Received():
                    self._receive(entry)
                    initialized += [entry.subscription for row in entry.rows if row.kind == "initialized"]
                case Tick():
                    self._subscribed |= dict.fromkeys(initialized, entry.time_ns)
                    initialized.clear()

    def _receive(self, message: feed.Received) -> None:
        for row in message.rows:
            if row.commit_ts:
                self._commits.setdefault(row.start_ts, row.commit_ts)
            if row.kind in ("prewrite", "committed") and (row.value or row.is_delete):  # a heartbeat has no value
                self._rows[row.key, row.start_ts].append((message.subscription, row.old_value))

    def stored(self, key: str) -> bytes:
        """Return a key of the record as the requests have it."""
        return (self._began.prefix + key).encode("latin-1")

    def versions(self, key: str) -> list[Version]:
        """Return the versions of a key, oldest first. That of the first snapshot has the timestamp 0."""
        later = (Version(self._commits.get(start_ts, 0), value) for start_ts, value in self._values[key].items())
        first = Version(0, self._began.values.get(key, ABSENT))
        return [first, *sorted(commit for commit in later if commit.commit_ts > self._began.ts)]

    def rows(self, key: str, start_ts: int) -> list[SentRow]:
        """Return the rows that have an old value for a write."""
        return [
            SentRow(old_value, self._stores.get(number, ""), self._subscribed.get(number, math.inf))
            for number, old_value in self._rows[key, start_ts]
        ]
