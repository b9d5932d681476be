"""Compares the requests of a story with the rules of TiKV's transactions.

Each function reports recorded facts. If they contradict a rule, it adds which safeguard seems to have failed, unless
another fact of the ``Record`` speaks against that.
"""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from quorumquake.harness.core.text import instant
from quorumquake.harness.history.traced_request import READ_TYPES, TracedRequest
from quorumquake.reports.story.events import RegionEvent
from quorumquake.reports.story.record import Record
from quorumquake.reports.story.requests import ended, succeeded

_LATEST: Final = 2**63 - 1  # a read at this timestamp or above pushes no lock, although the answer says so


class Clue(NamedTuple):
    """Recorded facts, what they suggest, and the requests and events that show them."""

    observed: str
    inferred: str = ""
    cites: Sequence[TracedRequest | RegionEvent | None] = ()


def lock_clues(record: Record) -> Iterator[Clue]:
    """Yield what other transactions did to the locks of the story's writers, and what the stores accepted later."""
    requests = record.requests.all
    owners = dict.fromkeys(request.locks_of for request in requests if request.type not in READ_TYPES)
    for start_ts in filter(record.names.knows, owners):  # not the attempts that an operation gave up
        rollbacks = [request for request in requests if request.locks_of == start_ts and rolls_back(request)]
        # A ResolveLock only carries out a decision.
        decisions = [rollback for rollback in rollbacks if rollback.type != "ResolveLock"]
        if late := next((clue for rollback in rollbacks for clue in _prewrites_after(record, rollback)), None):
            yield late
        elif rollbacks:
            first = min(decisions or rollbacks, key=lambda rollback: (_action(rollback) == "NoAction", ended(rollback)))
            yield from _rolled_back_lock(record, first)
        yield from _pushed_commit(record, start_ts)


def _prewrites_after(record: Record, rollback: TracedRequest) -> Iterator[Clue]:
    """Yield a clue for each prewrite that a store accepted after this rollback of its key."""
    found_no_lock = _action(rollback) == "LockNotExistRollback" or rollback.type == "CheckSecondaryLocks"
    was_locked = any(ended(witness) < rollback.sent for witness, _ in _sightings(record, rollback))
    for prewrite in filter(succeeded, record.requests.of_type("Prewrite", rollback.locks_of)):
        # If the two overlap, the rollback may have removed the lock of this very prewrite, unless it found none.
        may_overlap = found_no_lock and not was_locked
        is_later = rollback.sent < ended(prewrite) if may_overlap else ended(rollback) < prewrite.sent
        if is_later and _keys_of(rollback) <= set(prewrite.keys):
            yield Clue(
                f"{_rollback_words(record, rollback)} Yet at {instant(ended(prewrite))}, "
                f"{record.names.store(prewrite)} accepted {record.title(prewrite)}.",
                "The rollback record should have made this prewrite fail. The store seems to have ignored or lost it.",
                (rollback, prewrite),
            )


def _rolled_back_lock(record: Record, rollback: TracedRequest) -> Iterator[Clue]:
    """Yield a rollback, with what the stores had said of the lock before."""
    observed, inferred = _rollback_words(record, rollback), ""
    sightings = list(_sightings(record, rollback))
    if not sightings:
        yield Clue(observed, cites=(rollback,))
        return
    witness, is_async = min(sightings, key=lambda sighting: sighting[1])  # it may have fallen back to two phases
    kind = "async-commit lock" if is_async else "lock"
    observed += f" {record.names.store(witness)} confirmed its {kind} on that key at {instant(ended(witness))}."
    if _action(rollback) == "TTLExpireRollback" and is_async and "force-sync-commit" not in rollback.modes:
        inferred = (
            "An async commit is decided by all its prewrites, so CheckTxnStatus must not roll back its expired lock. "
            "The store seems to have done so."
        )
    yield Clue(observed, inferred, (rollback, witness))
    if _action(rollback) == "LockNotExistRollback" or rollback.type == "CheckSecondaryLocks":
        yield from snapshot_clues(record, witness, rollback, rollback.locks_of)


def _sightings(record: Record, rollback: TracedRequest) -> Iterator[tuple[TracedRequest, bool]]:
    """Yield the earlier requests that made or met the lock that was rolled back, and whether it was async."""
    keys = _keys_of(rollback)
    for request in record.requests.all:
        if request.answer is None or request.sent >= ended(rollback):
            continue
        is_own_prewrite = request.type == "Prewrite" and request.start_ts == rollback.locks_of
        if is_own_prewrite and succeeded(request) and keys <= set(request.keys):
            yield request, bool(request.answer.min_commit_ts)
        for lock in request.answer.locks:
            if lock.start_ts == rollback.locks_of and keys == {lock.key} and lock.kind != "PessimisticLock":
                yield request, lock.is_async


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


def _rollback_words(record: Record, request: TracedRequest) -> str:
    action = f" ({_action(request)})" if _action(request) else ""
    store, owner = record.names.store(request), record.names.owner(request.locks_of)
    return f"At {instant(ended(request))}, {store} answered {record.title(request)}: {owner} is rolled back{action}."


def _pushed_commit(record: Record, start_ts: int) -> Iterator[Clue]:
    names, requests = record.names, record.requests
    commit = next(filter(succeeded, requests.of_type("Commit", start_ts)), None)
    pushes = [check for check in requests.of_type("CheckTxnStatus", start_ts) if _action(check) == "MinCommitTSPushed"]
    reader_ts = requests.read.start_ts if requests.read else 0
    for push in sorted(pushes, key=lambda push: push.start_ts != reader_ts):
        if commit is None or ended(commit) < push.sent or not (commit.more_keys or _keys_of(push) <= set(commit.keys)):
            continue  # only a commit of the pushed lock can break the rule
        if commit.commit_ts <= push.start_ts < _LATEST:
            yield Clue(
                f"At {instant(ended(push))}, {names.sender(push)} pushed the min_commit_ts of {names.owner(start_ts)}'s"
                f" lock above its own timestamp (MinCommitTSPushed). At {instant(ended(commit))}, "
                f"{names.store(commit)} accepted {record.title(commit)} with a commit_ts that is not above it.",
                "A store must refuse a commit below the lock's min_commit_ts (CommitTsExpired). It seems to have "
                "ignored or lost the pushed value.",
                (push, commit),
            )
            return


def conflict_clues(record: Record) -> Iterator[Clue]:
    """Yield a clue if the stores accepted prewrites of the key by both the reader and the writer."""
    requests = record.requests
    if requests.read is None or requests.prewrite is None:
        return
    own = requests.of_type("Prewrite", requests.read.start_ts)
    rival = next((prewrite for prewrite in own if succeeded(prewrite) and requests.key in prewrite.keys), None)
    if rival and rival.start_ts != requests.prewrite.start_ts:
        first, second = sorted((rival, requests.prewrite), key=ended)
        yield Clue(
            f"At {instant(ended(second))}, {record.names.store(second)} accepted {record.title(second)}, and reported "
            f"no conflict with the one that {record.names.store(first)} had accepted at {instant(ended(first))}.",
            cites=(first, second),
        )
        yield from snapshot_clues(record, first, second)


def snapshot_clues(record: Record, prewrite: TracedRequest, blind: TracedRequest, owner_ts: int = 0) -> Iterator[Clue]:
    """Yield a clue if the store that showed no lock to the request ``blind`` got a snapshot after the prewrite.

    If ``blind`` is a rollback, ``owner_ts`` names its victim, and ``prewrite`` may be a request that only met the lock.
    """
    store = record.names.store(blind)
    snapshot = record.snapshot_before(blind, prewrite)
    if snapshot and snapshot.time >= prewrite.sent:
        commit = record.requests.commit
        was_locked = commit is None or (commit != prewrite and ended(commit) > snapshot.time)
        key = next(iter(blind.keys), blind.primary) if owner_ts else record.requests.key
        is_missing = was_locked and not record.held_after(snapshot.time, blind, owner_ts or prewrite.start_ts, key)
        yield Clue(
            f"{store} restored a Raft snapshot of region {snapshot.region} at {instant(snapshot.time)}, after "
            f"{record.title(prewrite)}.",
            f"The lock seems to be missing on {store} since that snapshot." if is_missing else "",
            (snapshot,),
        )
