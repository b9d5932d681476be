"""Compares the requests of a story with the rules of TiKV's transactions.

Each function reports recorded facts. If they contradict a rule, it adds which safeguard seems to have failed.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from quorumquake.harness.core.text import duration, instant
from quorumquake.harness.history.traced_request import TracedRequest
from quorumquake.reports.story.events import Change, RegionEvent
from quorumquake.reports.story.names import Names
from quorumquake.reports.story.requests import StoryRequests, ended, succeeded
from quorumquake.reports.story.steps import request_title


class Clue(NamedTuple):
    """Recorded facts, what they suggest, and the requests and events that show them."""

    observed: str
    inferred: str = ""
    cites: Sequence[TracedRequest | RegionEvent | None] = ()


@dataclass(frozen=True)
class Record:
    """What the clients and servers recorded of a story."""

    requests: StoryRequests
    events: Sequence[RegionEvent]
    names: Names

    def last(self, change: Change, until: int, *, node: str = "", region: int = 0) -> RegionEvent | None:
        """Return the last such event up to a time; with ``node`` or ``region``, only one of theirs."""
        found = [each for each in self.events if each.change is change and each.time <= until]
        return next((each for each in found[::-1] if node in ("", each.node) and region in (0, each.region)), None)

    def title(self, request: TracedRequest) -> str:
        """Return ``T7's Prewrite of account 3``."""
        return f"{self.names.sender(request)}'s {request_title(request, self.requests.key)}"


def lock_clues(record: Record) -> Iterator[Clue]:
    """Yield what other transactions did to the locks of the story's writers, and what the stores accepted then."""
    for start_ts in dict.fromkeys(each.start_ts for each in record.requests.all if each.type == "Prewrite"):
        yield from _rollback(record, start_ts)
        yield from _pushed_commit(record, start_ts)


def _rollback(record: Record, start_ts: int) -> Iterator[Clue]:
    names, requests = record.names, record.requests
    owner = names.owner(start_ts)
    prewrites = list(filter(succeeded, requests.of_type("Prewrite", start_ts)))
    rollbacks = [each for each in requests.all if (each.owner_ts or each.start_ts) == start_ts and rolls_back(each)]
    if not rollbacks:
        return
    # A ResolveLock leaves no record where it finds no lock, and CheckSecondaryLocks only on one of its keys.
    certain = [each for each in rollbacks if each.type != "ResolveLock"]
    for rollback in certain:
        for prewrite in prewrites:
            if ended(rollback) < ended(prewrite) and _keys_of(rollback) <= set(prewrite.keys):
                if ended(rollback) > prewrite.sent and _action(rollback) == "TTLExpireRollback":
                    continue  # it may have rolled back the lock of this very prewrite
                yield Clue(
                    f"{_rollback_words(record, rollback, owner)} {duration(ended(prewrite) - ended(rollback))} later, "
                    f"{names.store(prewrite)} answered {record.title(prewrite)} with success.",
                    f"The rollback record of {owner} should have made this prewrite fail. The store seems to have "
                    "ignored or lost that record.",
                    (rollback, prewrite),
                )
                return
    first = min(certain or rollbacks, key=lambda each: (_action(each) == "NoAction", ended(each)))
    observed, inferred = _rollback_words(record, first, owner), ""
    locked = next((each for each in prewrites if _keys_of(first) & set(each.keys) and each.sent < ended(first)), None)
    if locked and locked.answer:
        kind = "an async-commit lock" if locked.answer.min_commit_ts else "a lock"
        observed += f" {names.store(locked)} had given {owner} {kind} on that key at {instant(ended(locked))}."
        is_forced = "force-sync-commit" in first.modes
        if _action(first) == "TTLExpireRollback" and locked.answer.min_commit_ts and not is_forced:
            inferred = (
                "An async commit is decided by all its prewrites, so CheckTxnStatus must not roll back its expired "
                "lock. The store seems to have done so."
            )
        elif _action(first) == "LockNotExistRollback" or first.type == "CheckSecondaryLocks":
            yield Clue(observed, cites=(first, locked))
            if ended(locked) < first.sent and _keys_of(first) <= set(locked.keys):
                yield from snapshot_clues(record, locked, first)
            return
    yield Clue(observed, inferred, (first, locked))


def _keys_of(request: TracedRequest) -> set[bytes | None]:
    return set(request.keys or (request.primary,))


def _action(request: TracedRequest) -> str:
    return request.answer.action if request.answer else ""


def rolls_back(request: TracedRequest) -> bool:
    """Whether a request rolled a transaction back, or learned that it was."""
    if request.answer is None or request.answer.error:
        return False
    if request.type in ("ResolveLock", "BatchRollback"):
        return not request.commit_ts
    return request.answer.status == "rolled-back" and "Pessimistic" not in request.answer.action


def _rollback_words(record: Record, request: TracedRequest, owner: str) -> str:
    action = f" ({_action(request)})" if _action(request) else ""
    store = record.names.store(request)
    return f"At {instant(ended(request))}, {store} answered {record.title(request)}: {owner} is rolled back{action}."


def _pushed_commit(record: Record, start_ts: int) -> Iterator[Clue]:
    names, requests = record.names, record.requests
    commit = next(filter(succeeded, requests.of_type("Commit", start_ts)), None)
    pushes = [each for each in requests.of_type("CheckTxnStatus", start_ts) if _action(each) == "MinCommitTSPushed"]
    reader_ts = requests.read.start_ts if requests.read else 0
    for push in sorted(pushes, key=lambda each: each.start_ts != reader_ts):
        if commit and commit.commit_ts <= push.start_ts:
            yield Clue(
                f"At {instant(ended(push))}, {names.sender(push)} pushed the min_commit_ts of {names.owner(start_ts)}'s"
                f" lock above its own timestamp (MinCommitTSPushed). At {instant(ended(commit))}, "
                f"{names.store(commit)} accepted {record.title(commit)} with a commit_ts that is not above it.",
                "A store must refuse a commit below the lock's min_commit_ts (CommitTsExpired). It seems to have "
                "ignored or lost the pushed value.",
                (push, commit),
            )
            return


def snapshot_clues(record: Record, prewrite: TracedRequest, blind: TracedRequest) -> Iterator[Clue]:
    """Yield a clue if the store that showed no lock to the request ``blind`` got a snapshot after the prewrite."""
    store = record.names.store(blind)
    snapshot = record.last(Change.SNAPSHOT, ended(blind), node=store)
    if snapshot and snapshot.time >= prewrite.sent:
        commit = record.requests.commit
        was_locked = commit is None or (commit != prewrite and ended(commit) > snapshot.time)
        yield Clue(
            f"{store} restored a Raft snapshot of region {snapshot.region} at {instant(snapshot.time)}, between "
            f"{record.title(prewrite)} and {record.title(blind)}.",
            f"The lock seems to be missing on {store} since that snapshot." if was_locked else "",
            (snapshot,),
        )
