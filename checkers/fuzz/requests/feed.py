"""Passes the subscriptions of a program to the judge of the change feed, in ``checkers/feed/``.

The records at the end of a program show all its commits. So each event is judged at once, in the step that got it. A
program sends one request at a time, so the judge can demand more than in a run:

- A commit that a store has confirmed arrives before the row of a later write.
- A commit without its prewrite is a missing write at once, and not only at the next resolved timestamp.
- A repeated prewrite has its value too, and a prewrite has no value exactly if it is a delete.
- Each prewrite and each rollback comes from a request, and the commit or the rollback of a prewrite arrives
  before the row of a later write.
- A resolved timestamp does not pass a lock, even if its transaction then does not commit.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from quorumquake.checkers.commits import LAST_TS, Commits, Write
from quorumquake.checkers.feed.deliveries import Deliveries, check_old_value, report_missing
from quorumquake.checkers.feed.findings import Findings
from quorumquake.checkers.feed.subscriptions import Subscription
from quorumquake.checkers.fuzz.programs import FEED_STALLED, Violation
from quorumquake.checkers.fuzz.requests.history import ABSENT, Exchange, History, shown
from quorumquake.checkers.fuzz.requests.state import State
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.records.commits import Attempt, Outcome, RowKind
from quorumquake.harness.records.feed import Opened, Row
from quorumquake.harness.records.fuzz.requests import Message

_KINDS: Final[frozendict[str, RowKind]] = frozendict({
    "PREWRITE": "prewrite",
    "COMMIT": "commit",
    "ROLLBACK": "rollback",
    "COMMITTED": "committed",
})

_AWAITED: Final = frozendict({
    "marker": "send the row of a later write",
    "resolved": "advance its resolved timestamp to the oldest lock, or else to the present",
    "ended": "end after its region had changed",
})


def judge_stalls(exchanges: Sequence[Exchange]) -> Iterator[Violation]:
    """Yield a violation for each subscription that did not send an awaited event in time."""
    for step, sent in exchanges:
        if sent.answer.get("stalled"):
            owed = next(name for name in _AWAITED if name in sent.request)
            words = f"Subscription {sent.request['id']} did not {_AWAITED[owed]}."
            yield Violation(FEED_STALLED, (step,), words, facts=Facts(kind=owed))


def judge_feed(history: History) -> Iterator[Violation]:
    """Yield the writes that a subscription has missed, invented or changed."""
    subscriptions: dict[int, _Follower] = {}
    state = State(history)
    for step, sent in state.replay():
        request, answer = sent.request, sent.answer
        if sent.call == "subscribe":
            subscriptions[request["id"]] = _Follower(state, request)
        if sent.call not in ("subscribe", "drain"):
            continue
        follower = subscriptions[request["id"]]
        for event in answer.get("events", ()):
            lacks_prewrite = follower.take(event)
            if event.get("resolved", 0) > sent.clock:
                follower.demand_no_lock(event["resolved"])
            yield from follower.violations(step, lacks_prewrite=lacks_prewrite)
        if "marker" in request:
            for write in follower.owed:
                if step == history.end or write.start_ts in state.commits[write.key]:
                    follower.demand(write, "A later row has come.")
            follower.demand_ends()
        yield from follower.violations(step)


class _Follower:
    """One subscription, with its own ledger of commits. ``owed`` has the writes that it must send."""

    def __init__(self, state: State, request: Message) -> None:
        self._state = state
        self._history = history = state.history
        self._open: set[tuple[str, int]] = set()  # the keys and transactions of prewrites without commit or rollback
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
        """Return whether the feed may omit a transaction: TiCDC's own with ``filter_loop``, another tool's always."""
        source = self._history.txns[start].request.get("context", {}).get("txn_source", 0)
        return source > 1 or (source == 1 and request.get("filter_loop", False))

    def take(self, event: Message) -> bool:
        """Judge an event. Return whether it is a commit without a prewrite."""
        source = self._source
        if resolved := event.get("resolved"):
            source.position = resolved
            report_missing(self.owed, [source], self._found)
            source.position = source.opened.checkpoint  # so that a later repeat is judged too
        self._follow_lock(event)
        for row in source.take(_rows_of(event)):
            if row.commit_ts > source.opened.checkpoint:
                self._deliver(row)
                return row.kind == "commit"
        return False

    def _follow_lock(self, event: Message) -> None:
        kind, key, start = event.get("type"), event.get("key", "?"), event.get("start_ts", 0)
        if key.startswith("?"):  # it belongs to another program
            return
        self._open.discard((key, start))
        sent = f"{self._source} sent a {str(kind).lower()} of key {key} (start_ts {start})"
        if kind == "ROLLBACK" and start not in self._state.rollbacks[key]:
            self._report("feed-phantom-write", start, f"{sent}, which no request had made.")
        elif kind == "PREWRITE":
            self._open.add((key, start))
            mutation = self._history.txns[start].stored.get(key) if start in self._history.txns else None
            if mutation is None or mutation.get("op") in ("Lock", "SharedLock"):
                self._report("feed-phantom-write", start, f"{sent}, which no request had made.")
            elif (value := event.get("value", ABSENT)) != mutation.get("value", ABSENT):
                self._report("feed-wrong-write", start, f"{sent} with {shown(value)}, which is not what it wrote.")

    def demand_ends(self) -> None:
        """Report each prewrite whose lock is gone, but whose commit or rollback has not arrived."""
        state = self._state
        for key, start in sorted(self._open - state.unrecorded):
            if not state.prewritten(key, start):
                is_commit = start in state.commits[key]
                name, end = ("feed-missing-write", "commit") if is_commit else ("feed-missing-rollback", "rollback")
                words = f"{self._source} has sent the prewrite of key {key} (start_ts {start}), but not its {end}."
                self._report(name, start, f"{words} A later row has come.")

    def demand_no_lock(self, resolved: int) -> None:
        """Report each write lock in the range, given that ``resolved`` lies above all timestamps of the program."""
        state, opened = self._state, self._source.opened
        for key, locks in state.locks.items():
            for start, lock in locks.items() if opened.start <= key < opened.end else ():
                if lock.kind in ("Put", "Del") and not lock.request.get("context", {}).get("txn_source"):
                    words = f"{self._source} resolved {resolved}, although transaction {start} had locked {key}"
                    self._report("feed-passed-lock", start, f"{words}, and could still commit below that.")

    def _report(self, name: str, start: int, sentence: str) -> None:
        self._found.report(name, start, 0, sentence, Facts(transactions=(start,)))

    def _deliver(self, row: Row) -> None:
        row.is_delete = row.value == ABSENT
        self._deliveries.deliver(row, self._source)
        if (txn := self._commits.txns.get(row.start_ts)) and (write := txn.writes.get(row.key)):
            check_old_value(write, self._history.version_at(write.key, write.commit_ts - 1).value, self._found)
            if row.kind == "commit":
                self.demand(write, self._source.unusable[row.key, row.start_ts])

    def demand(self, write: Write, why: str) -> None:
        """Report a write that has not arrived. ``why`` explains why the write is due."""
        if not write.deliveries:
            sentence = f"{self._source} has not sent {write}. {why}"
            self._found.report("feed-missing-write", write.start_ts, 0, sentence, write.facts)

    def violations(self, step: int, *, lacks_prewrite: bool = False) -> Iterator[Violation]:
        """Yield the violations found since the last call."""
        new, self._reported = self._found.anomalies[self._reported :], len(self._found.anomalies)
        for anomaly in new:
            yield Violation(anomaly.name, (step,), f"In step {step}, {anomaly.text}", lacks_prewrite=lacks_prewrite)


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
        value = ABSENT  # only the value of the prewrite counts
    elif (event.get("op_type") == "DELETE") != (value == ABSENT):
        value = f"{shown(value)} in a {event.get('op_type', 'row')}"  # a wrong value, so the judge reports it
    row = Row(kind, key, start_ts, event.get("commit_ts", 0), value=value, old_value=event.get("old_value", ABSENT))
    return [Row("rollback", key, start_ts), row] if kind == "prewrite" else [row]  # it replaces an earlier prewrite
