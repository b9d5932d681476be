"""Judges the record of the change feed in one pass.

An acknowledgement or a read can come after the feed has resolved its timestamp. So the check keeps the last minute,
and judges and forgets what lies before them. It does not trust the subscriber: only timestamps that the record shows
to be subscribed without a gap, and above every safe point, can make an anomaly.
"""

import contextlib
from bisect import bisect_right
from collections import Counter, deque
from collections.abc import Callable, Iterable
from typing import Any, Final, cast

from quorumquake.checkers.commits import COMMIT_TS, LAST_TS, Commits, Write, thinned
from quorumquake.checkers.feed.copy import Copy
from quorumquake.checkers.feed.deliveries import Deliveries, report_missing
from quorumquake.checkers.feed.findings import Findings
from quorumquake.checkers.feed.subscriptions import Progress, Subscription
from quorumquake.checkers.invariants import MEASURED
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.record import Entries, UnusableRecord
from quorumquake.harness.core.text import count
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.history.history import History
from quorumquake.harness.records import feed
from quorumquake.harness.records.commits import Attempt, Began, Complete, Outcome, Read, SafePoint, Stuck, Tick
from quorumquake.harness.system.tuning import no_garbage_collection

NAME: Final = "change-feed"
KEPT_NS: Final = 60 * SECOND  # three times as long as an operation may take
_NO_COMMIT: Final = "no transaction committed, so the change feed had nothing to send"
_TOO_LATE: Final = "the change feed did not advance before the main phase ended"
_TOO_LITTLE: Final = (_NO_COMMIT, _TOO_LATE)


class FeedChecker:
    """Checks the promises of the change feed.

    Args:
        entries: the entries of ``feed.jsonl``.
        bank_total: the money in all accounts, if the workload is the bank.
    """

    name = NAME

    def __init__(self, entries: Entries[feed.Entry], bank_total: int | None = None) -> None:
        self._entries = entries
        self._bank_total = bank_total

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Return the verdict. If the record is damaged, anomalies before the damage still count."""
        del context
        reading = _Reading(self._bank_total)
        with no_garbage_collection():
            try:
                reading.read(self._entries)
            except UnusableRecord as error:
                reading.doubt = str(error)
            except _Unusable as error:
                reading.doubt = f"{feed.FEED.name} is unusable from line {self._entries.line:,} on: {error}"
            details = reading.finish()
        reading.found.link(cast("History", history))
        return reading.found.verdict(NAME, reading.doubt, details=details, shortfall=reading.doubt in _TOO_LITTLE)


def anomalies_in(entries: Iterable[feed.Entry]) -> list[Anomaly]:
    """Return the anomalies of a record that belongs to no history. It need not be complete."""
    reading = _Reading(None)
    with contextlib.suppress(_Unusable):
        reading.read(entries)
    reading.finish()
    return reading.found.anomalies


class _Unusable(Exception):
    """The rest of the record proves nothing; the text says why."""


class _Reading:
    """The state of the check at one line of the record. ``doubt`` is the first reason why it cannot be valid."""

    def __init__(self, bank_total: int | None) -> None:
        self.found = Findings()
        self.doubt = ""
        self._bank_total = bank_total
        self._commits = Commits()
        self._deliveries = Deliveries(self._commits, self.found)
        self._copy = Copy(Began(LAST_TS, {}, ""), self.found, None)  # until the first snapshot, it takes nothing
        self._progress = Progress(0)
        self._open: dict[int, Subscription] = {}
        self._closed: list[Subscription] = []  # those that have resolved a timestamp which is not judged yet
        self._safe_point = 0
        self._events = 0
        self._resolved: deque[tuple[int, int]] = deque()  # the time, and the lowest resolved timestamp then
        self._unresolved: deque[Tick] = deque()
        self._lags: list[tuple[int, int]] = []
        self._advanced_under_load = False
        self._is_complete = False
        self._counts: Counter[str] = Counter()
        self._endings: Counter[str] = Counter()

    def read(self, entries: Iterable[feed.Entry]) -> None:
        handlers: dict[type, Callable[[Any], None]] = {
            Attempt: self._attempt,
            Outcome: self._deliveries.conclude,
            Read: self._read,
            SafePoint: self._raise_safe_point,
            Began: self._begin,
            feed.Opened: self._subscribe,
            feed.Received: self._receive,
            feed.Closed: self._close,
            Tick: self._tick,
            Stuck: self._give_up,
            Complete: self._complete,
        }
        for entry in entries:
            handlers[type(entry)](entry)

    def _begin(self, began: Began) -> None:
        self._commits.first_ts = began.ts
        self._copy = Copy(began, self.found, self._bank_total)
        self._progress = Progress(began.ts)
        if began.ts < self._safe_point:
            raise _Unusable(f"the safe point {self._safe_point} has passed the first snapshot")

    def _attempt(self, attempt: Attempt) -> None:
        if not self._commits.attempt(attempt):
            raise _Unusable(f"two transactions have the start_ts {attempt.start_ts}")

    def _read(self, read: Read) -> None:
        if read.ts >= self._safe_point:
            self._copy.add_read(read, self._commits.now_ns)

    def _subscribe(self, opened: feed.Opened) -> None:
        if not self._commits.first_ts:
            raise _Unusable("it lacks the first snapshot")
        source = self._open[opened.subscription] = Subscription(opened)
        self._end_if_collected(source)

    def _raise_safe_point(self, point: SafePoint) -> None:
        self._safe_point = max(self._safe_point, point.ts)
        for source in list(self._open.values()):
            self._end_if_collected(source)

    def _end_if_collected(self, source: Subscription) -> None:
        if source.position < self._safe_point:
            passed = f"the safe point {self._safe_point} has passed the checkpoint {source.position}"
            self.doubt = self.doubt or f"{passed} of the change feed's {source}"
            self._close(feed.Closed(source.opened.subscription, "collected"))

    def _close(self, closed: feed.Closed) -> None:
        if source := self._open.pop(closed.subscription, None):
            self._endings[closed.reason] += 1
            if source.position > source.opened.checkpoint:
                self._closed.append(source)

    def _receive(self, message: feed.Received) -> None:
        source = self._open.get(message.subscription)
        if source is None:
            return
        if message.number != source.messages:
            raise _Unusable(f"it lacks message {source.messages} of {source}")
        source.messages += 1
        opened = source.opened
        self._events += len(message.rows)
        for row in source.take(message.rows):
            if row.commit_ts > opened.checkpoint and opened.start <= row.key < opened.end:
                self._deliveries.deliver(row, source)
                if row.kind == "committed" and row.commit_ts > source.position and not opened.is_late:
                    self._copy.add_commit(row)
        if message.resolved_ts and source.is_initialized and message.resolved_ts > source.position:
            if source.position == opened.checkpoint:
                self._counts["late_subscriptions" if opened.is_late else "subscriptions"] += 1
            source.position = message.resolved_ts
            if not opened.is_late and not self._progress.advance(opened, source.position):
                self.doubt = self.doubt or f"the record of the change feed has a gap before the checkpoint of {source}"

    def _give_up(self, stuck: Stuck) -> None:
        self.doubt = self.doubt or stuck.sentence

    def _complete(self, _: Complete) -> None:
        self._is_complete = True

    def _tick(self, tick: Tick) -> None:
        now = self._commits.now_ns = tick.time_ns
        self._progress.join_equal_parts()
        resolved_ts, _ = self._progress.lowest()
        self._advanced_under_load |= tick.is_main_phase and resolved_ts > self._commits.first_ts
        self._unresolved.append(tick)
        while self._unresolved and self._unresolved[0].ts <= resolved_ts:
            self._unresolved.popleft()
        self._lags.append((now, now - self._unresolved[0].time_ns if self._unresolved else 0))
        if not self._resolved or self._resolved[-1][1] < resolved_ts:
            self._resolved.append((now, resolved_ts))
            self._copy.add_resolved(resolved_ts, now)
        if self._resolved[0][0] < now - KEPT_NS * 3 // 2:  # judge half a minute at once
            while self._resolved and self._resolved[0][0] < now - KEPT_NS:
                _, resolved_ts = self._resolved.popleft()
            self._judge(resolved_ts)

    def _judge(self, resolved_ts: int) -> None:
        writes = self._take_writes(resolved_ts)
        too_late = writes[: bisect_right(writes, self._copy.ts, key=COMMIT_TS)]
        self._counts["unjudged"] += len({write.start_ts for write in too_late})
        self._copy.replay(resolved_ts, writes, self._commits.open_writes())
        self._closed = [source for source in self._closed if source.position > resolved_ts]

    def _take_writes(self, until_ts: int) -> list[Write]:
        writes = self._commits.take_until(until_ts)
        report_missing(writes, [*self._closed, *self._open.values()], self.found)
        return writes

    def finish(self) -> dict[str, Any]:
        """Judge the commits and reads that are still in memory, and return the figures for the report."""
        if not self._commits.first_ts:
            self.doubt = self.doubt or "the subscriber of the change feed never began"
            return {}
        resolved_ts, slowest_key = self._progress.lowest()
        self._copy.add_resolved(resolved_ts, self._commits.now_ns)
        self._judge(resolved_ts)
        beyond = self._take_writes(LAST_TS)  # some ranges may have come further than the copy
        self._counts["unjudged"] += len({write.start_ts for write in beyond})
        self.doubt = self.doubt or self._why_incomplete(resolved_ts, slowest_key)
        commits = self._commits.taken
        return {
            **({} if self.doubt or self.found.counts else {MEASURED: _all_arrived(commits)}),
            "commits": commits,
            "judged": commits - self._counts["unjudged"],
            "subscriptions": self._counts["subscriptions"],
            "late_subscriptions": self._counts["late_subscriptions"],
            "events": self._events,
            "snapshots": self._copy.snapshots,
            "endings": dict(self._endings.most_common()),
            "lags_ns": thinned(self._lags, 0),
            "totals": thinned(self._copy.totals, self._bank_total or 0),
            "expected_total": self._bank_total,
        }

    def _why_incomplete(self, resolved_ts: int, slowest_key: str) -> str:
        if left := self._counts["unjudged"]:
            followed = (
                subscription
                for subscription in self._open.values()
                if subscription.opened.start <= slowest_key < subscription.opened.end
            )
            slowest = next(followed, f"the range from key {slowest_key}" if slowest_key else "the first range")
            return f"the change feed did not reach {count(left, 'commit')}: {slowest} stands at {resolved_ts}"
        if not self._is_complete:
            return "the record of the change feed ends before its last snapshot"
        if not self._commits.taken:
            return _NO_COMMIT
        return "" if self._advanced_under_load else _TOO_LATE


def _all_arrived(commits: int) -> str:
    return f"the change feed delivered {commits:,} of {count(commits, 'commit')}"
