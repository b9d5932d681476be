"""The promises of the change feed, for the subscriptions of a program. docs/how-to/change-feed.md has their sources."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from quorumquake.checkers.requests.history import ABSENT, Exchange, History, Version, shown, start_of
from quorumquake.checkers.store.programs import FEED_STALLED, Violation
from quorumquake.harness.core.requests import Message

_AWAITED: Final = {
    "marker": "send the row of a later write",
    "resolved": "advance its resolved timestamp to the oldest lock, or else to the present",
    "ended": "end after its region had changed",
}


def judge_stalls(exchanges: Sequence[Exchange]) -> Iterator[Violation]:
    """Yield the subscriptions that did not send what they owed."""
    for step, sent in exchanges:
        if sent.answer.get("stalled"):
            owed = next(words for name, words in _AWAITED.items() if name in sent.request)
            yield Violation(FEED_STALLED, (step,), f"Subscription {sent.request['id']} did not {owed}.")


def judge_feed(history: History) -> Iterator[Violation]:
    """Yield the writes that a subscription has missed, invented or changed."""
    subscriptions: dict[int, _Subscription] = {}
    applied: set[tuple[str, int]] = set()  # the keys and transactions whose commit a store has confirmed
    for step, sent in history.exchanges:
        request, answer = sent.request, sent.answer
        if sent.call == "KvCommit" and "error" not in answer:
            applied.update((key, start_of(request)) for key in request["keys"])
        elif sent.call == "KvPrewrite" and answer.get("one_pc_commit_ts"):
            applied.update((each["key"], start_of(request)) for each in request["mutations"])
        elif sent.call == "subscribe":
            subscriptions[request["id"]] = _Subscription(history, request)
        if sent.call not in ("subscribe", "drain"):
            continue
        subscription = subscriptions[request["id"]]
        faults = [fault for event in answer.get("events", ()) for fault in subscription.take(event)]
        for key, version in subscription.owed if "marker" in request else ():
            if step == history.end or (key, version.start) in applied:
                faults.append(_missing(key, version, "A later row"))
        yield from (Violation(rule, (step,), words) for rule, words in faults)


def _missing(key: str, version: Version, event: str) -> tuple[str, str]:
    return "feed-missing-write", f"{event} arrived without the commit of {key} at {version.ts}."


class _Subscription:
    """Joins prewrites and commits as TiCDC does. ``owed`` has the writes that have not arrived."""

    def __init__(self, history: History, request: Message) -> None:
        self._history = history
        self._checkpoint = request["checkpoint_ts"]
        self._prewrites: dict[tuple[str, int], Message] = {}
        self.owed = [
            (key, version)
            for key in history.keys()  # noqa: SIM118 (it is no dictionary)
            for version in history.versions(key)
            if request["start_key"] <= key < request["end_key"] and version.ts > self._checkpoint
            if not self._may_be_filtered(version.start, request)
        ]

    def _may_be_filtered(self, start: int, request: Message) -> bool:
        """Return whether the feed may omit a transaction because of its ``txn_source``.

        It may omit TiCDC's own (1) if the subscription has ``filter_loop``, and those of other tools (above 1) always.
        """
        source = self._history.txns[start].request.get("context", {}).get("txn_source", 0)
        return source > 1 or (source == 1 and request.get("filter_loop", False))

    def take(self, event: Message) -> Iterator[tuple[str, str]]:
        kind, place = event.get("type"), (event.get("key", ""), event.get("start_ts", 0))
        if resolved := event.get("resolved"):
            late = [(key, version) for key, version in self.owed if version.ts <= resolved]
            yield from (_missing(key, version, f"The resolved timestamp {resolved}") for key, version in late)
        elif kind == "PREWRITE":
            self._prewrites[place] = event
        elif kind == "ROLLBACK":
            self._prewrites.pop(place, None)
        elif kind in ("COMMIT", "COMMITTED") and event.get("commit_ts", 0) > self._checkpoint:
            if (row := event if kind == "COMMITTED" else self._prewrites.get(place)) is not None:
                yield from self._commit(*place, event["commit_ts"], row)
            else:
                yield "feed-wrong-write", f"The commit of {place[0]} at {event['commit_ts']} came without a prewrite."

    def _commit(self, key: str, start: int, ts: int, row: Message) -> Iterator[tuple[str, str]]:
        version = next((each for each in self._history.versions(key) if each.start == start), None)
        value = row.get("value", ABSENT)
        if version is None:
            yield "feed-phantom-write", f"Transaction {start} did not commit a write of {key}, but the feed has one."
        elif (ts, value, row.get("op_type") == "DELETE") != (version.ts, version.value, not version.value):
            actual = f"{shown(version.value)} at {version.ts}"
            yield "feed-wrong-write", f"The feed has {shown(value)} at {ts} for {key}, and not {actual}."
        elif (old := row.get("old_value", ABSENT)) != (before := self._history.version_at(key, ts - 1).value):
            yield "feed-wrong-old-value", f"The old value of {key} at {ts} is {shown(old)}, and not {shown(before)}."
        self.owed = [each for each in self.owed if each != (key, version)]
