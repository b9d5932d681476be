"""Proves that a wrong old value in a run came from a store's cache; ``stale_old_value.py`` explains the argument."""

from bisect import bisect_left
from collections.abc import Sequence
from typing import Final

from quorumquake.checkers.commits import COMMIT_TS
from quorumquake.checkers.shipped.feed.index import FeedIndex, SentRow, Version
from quorumquake.checkers.shipped.record import Proof, RunRecord
from quorumquake.harness.core.record import UnusableRecord
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.traced_request import TracedRequest
from quorumquake.harness.records.feed import FEED

# After an error of the region, or without an answer, the store may have filled its cache before the proposal failed.
_FILLS_NO_CACHE: Final = ("NotSent", "Locked", "Conflict", "Deadlock", "AlreadyExist")


def sent_cached_value_in_run(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether the trace of requests explains each row that has a wrong old value for the anomaly's write."""
    facts = anomaly.about
    if not (facts.stored_keys and facts.transactions and facts.timestamps and record.trace):
        return False
    if (feed := record.part(_read_index)) is None:
        return False
    key, start_ts = facts.stored_keys[0], facts.transactions[0]
    locks = [
        lock
        for lock in record.trace.of_transactions([start_ts])
        if lock.type == "PessimisticLock" and lock.touches(feed.stored(key))
        if lock.answer is None or lock.answer.error not in _FILLS_NO_CACHE
    ]
    earlier = _before(feed.versions(key), facts.timestamps[0])
    wrong = [row for row in feed.rows(key, start_ts) if row.old_value != earlier[-1].value]
    return bool(wrong) and all(
        _locks_explain(row, locks, earlier, record.addresses.get(row.store, (row.store,))) for row in wrong
    )


def _read_index(folder: RunFolder | None) -> FeedIndex | None:
    try:
        return FeedIndex(FEED.read(folder))
    except UnusableRecord:
        return None


def _before(versions: Sequence[Version], commit_ts: int) -> Sequence[Version]:
    return versions[: bisect_left(versions, commit_ts, key=COMMIT_TS)]


def _locks_explain(
    row: SentRow, locks: Sequence[TracedRequest], earlier: Sequence[Version], addresses: Sequence[str]
) -> bool:
    cached = [lock.sent for lock in locks if lock.store in addresses and row.old_value in _seen_by(lock, earlier)]
    unobserved = (lock for lock in locks if lock.store not in addresses or lock.sent < row.subscribed_ns)
    return bool(cached) and any(
        lock.sent > cached[0] and earlier[-1].value in _seen_by(lock, earlier) for lock in unobserved
    )


def _seen_by(lock: TracedRequest, versions: Sequence[Version]) -> list[str]:
    """Return the values that a lock may have found. A fair one reads the newest, and only its answer says which."""
    is_granted = lock.answer is not None and not lock.answer.error
    ts = max(lock.for_update_ts, lock.answer.commit_ts if lock.answer else 0)
    current = len(_before(versions, ts + 1)) - 1
    return [
        version.value
        for version in versions[current : None if "fair" in lock.modes and not is_granted else current + 1]
    ]


PROOFS: Final = frozendict({"feed-stale-old-value": Proof(sent_cached_value_in_run)})
