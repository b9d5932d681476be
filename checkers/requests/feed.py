"""Passes the subscriptions of a program to the judge of the change feed, in ``checkers/feed/``.

The records at the end of a program show all its commits. So each event is judged at once, in the step that got it. And
nothing runs beside a request, so a program can demand more than a run:

- A commit that a store has confirmed arrives before the row of a later write.
- A commit without its prewrite is a missing write at once, and not only at the next resolved timestamp.
- A repeated prewrite is whole, and a prewrite has no value exactly if it is a delete.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from quorumquake.checkers.commits import LAST_TS, Commits, Write
from quorumquake.checkers.feed.deliveries import Deliveries, check_old_value, report_missing
from quorumquake.checkers.feed.findings import Findings
from quorumquake.checkers.feed.subscriptions import Subscription
from quorumquake.checkers.requests.history import ABSENT, Exchange, History, shown, start_of
from quorumquake.checkers.store.programs import FEED_STALLED, Violation
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.feed import Attempt, Opened, Outcome, Row, RowKind
from quorumquake.harness.core.requests import Message

_KINDS: Final[dict[str, RowKind]] = {
    "PREWRITE": "prewrite",
    "COMMIT": "commit",
    "ROLLBACK": "rollback",
    "COMMITTED": "committed",
}
_FORMER_RULE: Final = "feed-wrong-write"  # of each commit without a prewrite, up to release da7d94c7
_AWAITED: Final = {
    "marker": "send the row of a later write",
    "resolved": "advance its resolved timestamp to the oldest lock, or else to the present",
    "ended": "end after its region had changed",
}


def judge_stalls(exchanges: Sequence[Exchange]) -> Iterator[Violation]:
    """Yield the subscriptions that did not send what they owed."""
    for step, sent in exchanges:
        if sent.answer.get("stalled"):
            owed = next(name for name in _AWAITED if name in sent.request)
            words = f"Subscription {sent.request['id']} did not {_AWAITED[owed]}."
            yield Violation(FEED_STALLED, (step,), words, facts=Facts(kind=owed))


def judge_feed(history: History) -> Iterator[Violation]:
    """Yield the writes that a subscription has missed, invented or changed."""
    subscriptions: dict[int, _Follower] = {}
    applied: set[tuple[str, int]] = set()  # the keys and transactions whose commit a store has confirmed
    for step, sent in history.exchanges:
        request, answer = sent.request, sent.answer
        if sent.call == "KvCommit" and "error" not in answer:
            applied.update((key, start_of(request)) for key in request["keys"])
        elif sent.call == "KvPrewrite" and answer.get("one_pc_commit_ts"):
            applied.update((each["key"], start_of(request)) for each in request["mutations"])
        elif sent.call == "subscribe":
            subscriptions[request["id"]] = _Follower(history, request)
        if sent.call not in ("subscribe", "drain"):
            continue
        follower = subscriptions[request["id"]]
        for event in answer.get("events", ()):
            lacks_prewrite = follower.take(event)
            yield from follower.violations(step, _FORMER_RULE if lacks_prewrite else "")
        for write in follower.owed if "marker" in request else ():
            if step == history.end or (write.key, write.start_ts) in applied:
                follower.demand(write, "A later row has come.")
        yield from follower.violations(step)


class _Follower:
    """One subscription, with a ledger of its own. ``owed`` has the writes that it must send."""

    def __init__(self, history: History, request: Message) -> None:
        self._history = history
        self._found = Findings()
        self._reported = 0
        self._commits = _ledger_of(history)
        self._deliveries = Deliveries(self._commits, self._found)
        opened = Opened(request["id"], request["start_key"], request["end_key"], request["checkpoint_ts"], 0, "")
        self._source = Subscription(opened)
        self._source.is_initialized = True  # no commit can overtake the scan
        self.owed = [
            write
            for write in self._commits.writes_until(LAST_TS)
            if opened.start <= write.key < opened.end and write.commit_ts > opened.checkpoint
            if not self._may_be_filtered(write.start_ts, request)
        ]

    def _may_be_filtered(self, start: int, request: Message) -> bool:
        """Return whether the feed may leave a transaction out: one of TiCDC on request, and that of another tool."""
        source = self._history.txns[start].request.get("context", {}).get("txn_source", 0)
        return source > 1 or (source == 1 and request.get("filter_loop", False))

    def take(self, event: Message) -> bool:
        """Judge an event. Return whether it is a commit without a prewrite."""
        source = self._source
        if resolved := event.get("resolved"):
            source.position = resolved
            report_missing(self.owed, [source], self._found)
            source.position = source.opened.checkpoint  # so that a later repeat is judged too
        for row in source.take(_rows_of(event)):
            if row.commit_ts > source.opened.checkpoint:
                self._deliver(row)
                return row.kind == "commit"
        return False

    def _deliver(self, row: Row) -> None:
        row.is_delete = row.value == ABSENT
        self._deliveries.deliver(row, self._source)
        if (txn := self._commits.txns.get(row.start_ts)) and (write := txn.writes.get(row.key)):
            check_old_value(write, self._history.version_at(write.key, write.commit_ts - 1).value, self._found)
            if row.kind == "commit":
                self.demand(write, self._source.unusable[row.key, row.start_ts])

    def demand(self, write: Write, why: str) -> None:
        """Report a write that has not arrived. The sentence says why it is due."""
        if not write.deliveries:
            sentence = f"{self._source} has not sent {write}. {why}"
            self._found.report("feed-missing-write", write.start_ts, 0, sentence, write.facts)

    def violations(self, step: int, former_rule: str = "") -> Iterator[Violation]:
        """Yield what is new since the last call."""
        new, self._reported = self._found.anomalies[self._reported :], len(self._found.anomalies)
        for anomaly in new:
            words = f"In step {step}, {anomaly.explanation.removeprefix(f'{anomaly.name}: ')}"
            yield Violation(anomaly.name, (step,), words, former_rule=former_rule * (former_rule != anomaly.name))


def _ledger_of(history: History) -> Commits:
    writes: dict[tuple[int, int], dict[str, str]] = {}
    for key in history.keys():  # noqa: SIM118 (it is no dictionary)
        for version in history.versions(key):
            writes.setdefault((version.start, version.ts), {})[key] = version.value
    commits = Commits()
    for (start_ts, commit_ts), values in writes.items():
        commits.attempt(Attempt(start_ts, values))
        commits.conclude(Outcome(start_ts, commit_ts))
    return commits


def _rows_of(event: Message) -> list[Row]:
    """Return an event as the rows of a run's record; none if it says nothing of a key."""
    if (kind := _KINDS.get(event.get("type", ""))) is None:
        return []
    key, start_ts, value = event.get("key", ""), event.get("start_ts", 0), event.get("value", ABSENT)
    if kind == "commit":
        value = ABSENT  # only that of the prewrite counts
    elif (event.get("op_type") == "DELETE") != (value == ABSENT):
        value = f"{shown(value)} in a {event.get('op_type', 'row')}"  # which no transaction writes
    row = Row(kind, key, start_ts, event.get("commit_ts", 0), value=value, old_value=event.get("old_value", ABSENT))
    return [Row("rollback", key, start_ts), row] if kind == "prewrite" else [row]  # it replaces an earlier prewrite
