"""The requests that a store must refuse, whether or not their transaction commits later.

=====================  ==========================================================================================
anomaly                promise
=====================  ==========================================================================================
``missed-conflict``    A transaction cannot lock a key that another has locked, or that has a commit it has not seen.
``wrong-outcome``      After a deciding rollback, the transaction cannot lock that key again. A commit needs its lock,
                       and no rollback succeeds after a commit.
``wrong-timestamp``    No commit lies below the ``min_commit_ts`` of its lock.
``duplicate-insert``   A prewrite does not insert or check a key that exists.
=====================  ==========================================================================================
"""

from collections.abc import Iterator

from quorumquake.checkers.fuzz.requests.history import LOCKING, Fault, errors_in, start_of
from quorumquake.checkers.fuzz.requests.state import SHARING, State, action_of, may_wait
from quorumquake.harness.records.fuzz.requests import CHECK, Message, Sent


def missed_obstacles(state: State, sent: Sent) -> Iterator[Fault]:
    """Yield the reasons for which the store had to refuse a request that it has carried out."""
    request, start = sent.request, start_of(sent.request)
    if errors_in(sent.answer) or may_wait(request):
        return
    if sent.call in LOCKING:
        mutations = request["mutations"]
        if sent.call == "KvPessimisticLock" or not any(
            start in state.commits[mutation["key"]] for mutation in mutations
        ):
            for mutation in mutations:
                yield from _of_lock(state, sent, mutation)
    elif sent.call in ("KvCommit", "KvBatchRollback", "KvResolveLock"):
        for key in request.get("keys", ()):
            yield from _of_decision(state, key, start, request.get("commit_version", 0))


def _of_lock(state: State, sent: Sent, mutation: Message) -> Iterator[Fault]:
    request, start, key = sent.request, start_of(sent.request), mutation["key"]
    granted = f"The store accepted {key} for transaction {start}"
    for other, lock in state.locks[key].items():
        is_shared = mutation.get("op") in SHARING and lock.mutation.get("op") in SHARING
        if other != start and lock.is_certain and not is_shared:
            yield "missed-conflict", f"{granted}, although transaction {other} had locked it."
    action = action_of(request, key)
    is_unchecked = action == "SKIP_PESSIMISTIC_CHECK"
    if start in state.holders(key) or (is_unchecked and not request.get("context", {}).get("is_retry_request")):
        return
    if (key, start) in state.protected and not is_unchecked:
        yield "wrong-outcome", f"{granted}, although it had rolled that transaction back there."
    conflict_ts = (sent.answer.get("results") or [{}])[0].get("locked_with_conflict_ts", 0)
    seen = start if action == "DO_CONSTRAINT_CHECK" else max(request.get("for_update_ts", start), conflict_ts)
    if (newest := state.newest_commit(key)) > seen:
        yield "missed-conflict", f"{granted} at {seen}, although the key had a commit at {newest}."
    if conflict_ts and all(ts != conflict_ts for _, ts in state.possible_records(key)):
        yield "wrong-error", f"{granted} with a conflict at {conflict_ts}, but the key has no such record."
    is_insert = mutation.get("op") in ("Insert", CHECK) and action != "DO_PESSIMISTIC_CHECK"
    if is_insert and (value := state.version_at(key).value):
        yield "duplicate-insert", f"{granted}, although it had {value}, and had to be absent."


def _of_decision(state: State, key: str, start: int, ts: int) -> Iterator[Fault]:
    lock, committed = state.prewritten(key, start), state.commits[key].get(start)
    if not ts and committed:
        yield "wrong-outcome", f"The store rolled back {key}, which transaction {start} had committed at {committed}."
    elif ts and not committed and start not in state.holders(key):
        yield "wrong-outcome", f"The store accepted a commit of {key}, on which transaction {start} had no lock."
    elif ts and lock and ts < lock.min_commit_ts:
        yield "wrong-timestamp", f"The store committed {key} at {ts}, below its min_commit_ts {lock.min_commit_ts}."
