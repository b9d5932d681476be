"""The promise ``wrong-error``: each error has a cause in the requests before it.

The lock, the record or the value that an error names exists at that moment, and blocks the request. The texts of
errors differ between releases, so an error that has only a text is right if any of its possible causes holds.
"""

from collections.abc import Callable, Iterator
from typing import Final

from quorumquake.checkers.fuzz.requests.history import LOCKING, READS, Fault, errors_in, shown, start_of
from quorumquake.checkers.fuzz.requests.state import SHARING, State, action_of, may_wait, outcomes_in
from quorumquake.harness.records.fuzz.requests import CHECK, HIGHEST, UNKNOWN_FIELD, Message, Sent

_NO_CAUSE: Final = "The store refused {} with the error {}, but no earlier request gives it a reason."


def false_errors(state: State, sent: Sent) -> Iterator[Fault]:
    """Yield the errors in an answer that have no cause."""
    for error in errors_in(sent.answer):
        kinds = sorted(name for name in error if not name.startswith(UNKNOWN_FIELD))
        reason = _REASONS[sent.call](state, sent, error) if sent.call in _REASONS else _NO_CAUSE
        if kinds and reason:  # we cannot know the causes of an error that is newer than our kvproto
            yield "wrong-error", reason.replace(_NO_CAUSE, _NO_CAUSE.format(sent.call, " and ".join(kinds)))


def _unless(has_cause: object) -> str:
    """Return a complaint unless the error has a cause. Like all helpers below, return "" for a justified error."""
    return "" if has_cause else _NO_CAUSE


def _of_read(state: State, sent: Sent, error: Message) -> str:
    context, ts = sent.request.get("context", {}), sent.request["version"]
    if lock := error.get("locked"):
        owner = lock.get("lock_version", 0)
        is_harmless = (
            max(owner, lock.get("min_commit_ts", 0)) > ts
            or lock.get("lock_type", "Put") not in ("Put", "Del")
            or owner in context.get("resolved_locks", ())
            or context.get("isolation_level") == "RC"
        )
        words = f"The read stopped at the lock of transaction {owner} on {lock.get('key')}"
        return f"{words}, which cannot change its result." if is_harmless else _why_not_in_way(sent, lock)
    if "conflict" not in error or context.get("isolation_level") != "RCCheckTS":
        return f"The read failed for another reason than a lock: {', '.join(error)}."
    keys = [key for key in {*state.locks, *state.commits, *state.rollbacks} if _is_asked(sent.request, key)]
    is_newer = any(newer > ts for key in keys for _, newer in state.possible_records(key))
    return _unless(is_newer or any(state.prewritten(key, start) for key in keys for start in state.locks[key]))


def _is_asked(request: Message, key: str) -> bool:
    if "start_key" in request:
        low, high = sorted((request["start_key"], request["end_key"]))
        return low <= key < high
    return key in (
        request.get("key"),
        *request.get("keys", ()),
        *(mutation["key"] for mutation in request.get("mutations", ())),
    )


def _why_not_in_way(sent: Sent, lock: Message) -> str:
    """Return why the named lock cannot block the request, or "". ``locks.py`` judges whether the lock exists."""
    key, start = lock.get("key", ""), start_of(sent.request)
    if not _is_asked(sent.request, key):
        return f"The store named a lock on {key}, which is no key of the request."
    is_sharing = any(mutation.get("op") in SHARING for mutation in sent.request.get("mutations", ()))
    is_own = lock.get("lock_version") == start and not is_sharing
    return f"The store refused transaction {start} because of its own lock on {key}." if is_own else ""


def _of_locking(state: State, sent: Sent, error: Message) -> str:
    start, keys = start_of(sent.request), [mutation["key"] for mutation in sent.request["mutations"]]
    named = next((detail["key"] for detail in error.values() if isinstance(detail, dict) and "key" in detail), None)
    if sent.call != "KvPessimisticLock":
        # The repeat of a commit succeeds (tikv#10522), unless a key that is only checked has a conflict.
        for key in [named] if named else keys:
            if ts := state.commits[key].get(start):
                return f"The store refused a prewrite of {key}, which this transaction had committed at {ts}."
    if "locked" in error:
        return _why_not_in_way(sent, error["locked"])
    if named is not None and named not in keys:
        return f"The store refused a request because of {named}, which is none of its keys."
    return _why_no_obstacle(state, sent, error, named)


def _why_no_obstacle(state: State, sent: Sent, error: Message, named: str | None) -> str:
    request, start = sent.request, start_of(sent.request)
    mutations = {mutation["key"]: mutation for mutation in request["mutations"]}
    if "conflict" in error:
        return _why_no_conflict(state, sent, error["conflict"])
    if named and "already_exist" in error:
        return _why_absent(state, sent, mutations[named])
    if named and "assertion_failed" in error:
        return _why_assertion_holds(state, request, mutations[named], error["assertion_failed"])
    if sent.call == "KvPessimisticLock":
        is_over = any(start in state.rollbacks[key] or state.prewritten(key, start) for key in mutations)
        return _unless(may_wait(request) or ("abort" in error and is_over))
    return _unless("abort" in error and any(_may_have_lost_lock(state, request, key) for key in mutations))


def _why_no_conflict(state: State, sent: Sent, conflict: Message) -> str:
    request, start, key = sent.request, start_of(sent.request), conflict.get("key", "")
    if conflict.get("start_ts") != start:
        return f"The store named a conflict of transaction {conflict.get('start_ts', 0)} in its answer to {start}."
    if may_wait(request):  # the store wakes a waiting request with a conflict, even if the lock was rolled back
        return ""
    other, other_ts = conflict.get("conflict_ts", 0), conflict.get("conflict_commit_ts", 0)
    if (other, other_ts) not in state.possible_records(key):
        return f"The store named a conflict with transaction {other} at {other_ts}, but {key} has no such record."
    ts = request["for_update_ts"] if sent.call == "KvPessimisticLock" else start
    is_rolled_back = sent.call != "KvPessimisticLock" and other_ts == start and start in state.rollbacks[key]
    is_held = sent.call == "KvPrewrite" and state.prewritten(key, start)
    if is_held or (other_ts <= ts and not is_rolled_back):
        return f"The store named a conflict at {other_ts}, which is not in the way of a request at {ts}."
    return ""


def _why_absent(state: State, sent: Sent, mutation: Message) -> str:
    key, start, is_lock = mutation["key"], start_of(sent.request), sent.call == "KvPessimisticLock"
    if not (mutation.get("assertion") == "NotExist" if is_lock else mutation.get("op") in ("Insert", CHECK)):
        return f"The store said that {key} exists, but the request did not need it to be absent."
    ts, own = sent.request["for_update_ts"] if is_lock else start, state.prewritten(key, start)
    exists = state.history.version_at(key, ts).value or (sent.call == "KvFlush" and own and own.kind == "Put")
    return "" if exists else f"The store said that {key} exists, but it was absent at {ts}."


def _why_assertion_holds(state: State, request: Message, mutation: Message, failure: Message) -> str:
    key, assertion, version = mutation["key"], mutation.get("assertion"), state.version_at(mutation["key"])
    is_false = assertion == ("NotExist" if version.value else "Exist") == failure.get("assertion")
    if not is_false or "assertion_level" not in request or state.prewritten(key, start_of(request)):
        return f"The store said that an assertion on {key} failed, although the key had {shown(version.value)}."
    # A flashback writes no record for an unchanged key.
    named = failure.get("existing_start_ts", 0), failure.get("existing_commit_ts", 0)
    if version.value and not state.flashbacks and named != (version.start, version.ts):
        return f"The store said that {key} exists since {named[1]}, and not since {version.ts}."
    return ""


def _may_have_lost_lock(state: State, request: Message, key: str) -> bool:
    """Return whether a pessimistic prewrite may get ``PessimisticLockNotFound`` for a key."""
    start, action = start_of(request), action_of(request, key)
    if not action or state.prewritten(key, start):
        return False
    if state.newest_commit(key) > request["for_update_ts"]:
        return True
    own, index = state.certain(key, start), [mutation["key"] for mutation in request["mutations"]].index(key)
    for constraint in request.get("for_update_ts_constraints", ()):
        is_other = not own or own.for_update_ts != constraint["expected_for_update_ts"]
        if constraint.get("index", 0) == index and start in state.holders(key) and is_other:
            return True
    if request["mutations"][index].get("op") in SHARING:
        return not own
    has_changed = state.holders(key) - {start} or any(ts >= start for _, ts in state.possible_records(key))
    return action == "DO_PESSIMISTIC_CHECK" and not own and bool(has_changed)


def _of_decision(state: State, sent: Sent, error: Message) -> str:
    """Judge the refusal to commit or to roll back."""
    request = sent.request
    for start, ts in outcomes_in(request).items():
        keys = request.get("keys") or [key for key in list(state.locks) if start in state.holders(key)]
        if not ts:
            has_cause = any(start in state.commits[key] for key in keys)
        elif "commit_ts_expired" in error:
            has_cause = any(_may_be_pushed(state, key, start, ts) for key in keys)
        elif sent.call == "KvCommit" and state.history.commit_ts(start) == ts:
            return f"The store refused a commit at {ts}, which happened."
        else:
            has_cause = any(not state.prewritten(key, start) and start not in state.commits[key] for key in keys)
        if has_cause:
            return ""
    return _NO_CAUSE


def _may_be_pushed(state: State, key: str, start: int, ts: int) -> bool:
    lock = state.prewritten(key, start)
    return lock.min_commit_ts > ts if lock else start in state.holders(key)


def _of_primary(state: State, sent: Sent, error: Message) -> str:
    """Judge the error of a call that asks for the primary lock."""
    request, start = sent.request, start_of(sent.request)
    key = request.get("primary_key") or request.get("primary_lock") or request["key"]
    own = state.certain(key, start)
    if "locked" in error:
        return _unless(sent.call == "KvCleanup" and start in state.holders(key) and request["current_ts"] != HIGHEST)
    if "primary_mismatch" in error:
        is_shared = "shared_lock_infos" in error["primary_mismatch"].get("lock_info", {})
        return _unless(is_shared or (start in state.holders(key) and not (own and own.primary == key)))
    if sent.call == "KvTxnHeartBeat":
        return _unless(not own)
    is_known = (own and own.primary == key) or start in state.commits[key] or (key, start) in state.protected
    may_be_missing = sent.call == "KvCheckTxnStatus" and not request.get("rollback_if_not_exist")
    return _unless("txn_not_found" in error and may_be_missing and not is_known)


_REASONS: Final[frozendict[str, Callable[[State, Sent, Message], str]]] = frozendict({
    **dict.fromkeys(READS, _of_read),
    **dict.fromkeys(LOCKING, _of_locking),
    **dict.fromkeys(("KvCommit", "KvBatchRollback", "KvResolveLock"), _of_decision),
    **dict.fromkeys(("KvCheckTxnStatus", "KvCleanup", "KvTxnHeartBeat"), _of_primary),
})
