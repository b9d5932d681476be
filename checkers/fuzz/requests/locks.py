"""The promises about answers that show locks and records: they must show what the earlier requests have left.

=====================  ==========================================================================================
anomaly                promise
=====================  ==========================================================================================
``wrong-lock``         A lock that the store shows exists, with the fields of its request. A scan of locks and a
                       status request miss no lock. A lock expires exactly after its lifetime.
``wrong-record``       A key has each commit and each deciding rollback, and no record or value without an owner.
=====================  ==========================================================================================
"""

from collections.abc import Iterator
from typing import Final

from quorumquake.checkers.fuzz.requests.history import Fault, errors_in, start_of
from quorumquake.checkers.fuzz.requests.state import PESSIMISTIC, Lock, State, may_wait
from quorumquake.harness.records.fuzz.requests import HIGHEST, MILLISECOND_TS, Message, Sent

_EXPIRING: Final = ("TTLExpireRollback", "TTLExpirePessimisticRollback")


def wrong_locks(state: State, sent: Sent) -> Iterator[Fault]:
    """Yield the false statements of an answer about locks and records."""
    request, answer = sent.request, sent.answer
    errors = errors_in(answer)
    named = (error.get("locked") or error.get("primary_mismatch", {}).get("lock_info") for error in errors)
    sentences = [
        words
        for info in _single_locks([*named, *answer.get("locks", ())])
        for words in _judge_shown_lock(state, sent, info)
    ]
    if not errors and sent.call in _JUDGES:
        sentences += _JUDGES[sent.call](state, request, answer)
    yield from (("wrong-lock", words) for words in sentences)
    key = request.get("key") or answer.get("key", "?")
    if sent.call.startswith("MvccGet") and not key.startswith("?"):  # else it is a key of another program
        yield from _judge_lock_record(state, key, answer.get("info", {}).get("lock", {}).get("start_ts"))
        yield from _judge_records(state, key, answer.get("info", {}), request.get("start_ts", 0))


def _single_locks(infos: list[Message | None]) -> list[Message]:
    return [lock for info in infos if info for lock in info.get("shared_lock_infos") or [info]]


def _judge_shown_lock(state: State, sent: Sent, info: Message) -> Iterator[str]:
    key, owner = info.get("key", ""), info.get("lock_version", 0)
    if may_wait(sent.request):  # the lock may have gone since
        asked = (earlier.request for _, earlier in state.history.exchanges if start_of(earlier.request) == owner)
        if not any(mutation["key"] == key for request in asked for mutation in request.get("mutations", ())):
            yield f"The store named a lock of transaction {owner} on {key}, which never asked for one."
        return
    # By a lock without a lifetime, the store lets a pessimistic prewrite remove that lock at once.
    is_forced = sent.call == "KvPrewrite" and "for_update_ts" in sent.request and "lock_ttl" not in info
    yield from _compare_lock(state, key, owner, info | ({"lock_ttl": HIGHEST} if is_forced else {}))


def _compare_lock(state: State, key: str, owner: int, info: Message) -> Iterator[str]:
    about, lock = f"The store showed a lock of transaction {owner} on {key}", state.certain(key, owner)
    if owner not in state.holders(key):
        yield f"{about}, which had none."
    elif not lock and info.get("lock_type") != PESSIMISTIC:
        yield f"{about} as prewritten, but it had accepted no such prewrite."
    elif lock:
        for name, (default, right) in _exact_fields(key, lock).items():
            if (shown := info.get(name, default)) != right:
                yield f"{about} with {name} {shown}, and not {right}."
        least = {"lock_ttl": lock.ttl, "min_commit_ts": lock.min_commit_ts, "lock_for_update_ts": lock.for_update_ts}
        for name, bound in least.items():
            if (shown := info.get(name, 0)) < bound:
                yield f"{about} with {name} {shown}, and not at least {bound}."


def _exact_fields(key: str, lock: Lock) -> dict[str, tuple[object, object]]:
    """Return the default and the right value of each field that a lock's request decides."""
    fields: dict[str, tuple[object, object]] = {"lock_type": ("Put", lock.kind), "primary_lock": ("", lock.primary)}
    if "txn_size" in lock.request:
        fields["txn_size"] = 0, lock.request["txn_size"]
    if lock.is_async is not None:
        secondaries = lock.request.get("secondaries", []) if lock.is_async and key == lock.primary else []
        fields |= {"use_async_commit": (False, lock.is_async), "secondaries": ([], secondaries)}
    return fields


def _judge_scan(state: State, request: Message, answer: Message) -> Iterator[str]:
    found = [(lock.get("key", ""), lock.get("lock_version", 0)) for lock in _single_locks(answer.get("locks", []))]
    keys, low, high = [key for key, _ in found], request["start_key"], request["end_key"]
    highest = request.get("max_version", 0)  # a scan below the first transaction asks for 0, which a request omits
    is_inside = all(low <= key < high for key in keys) and len(set(found)) == len(found)
    if not is_inside or keys != sorted(keys) or len(answer.get("locks", ())) > request["limit"]:
        yield f"The scan of locks returned {', '.join(keys)}, against its range, its order or its limit."
    elif newer := [owner for _, owner in found if owner > highest]:
        yield f"The scan of locks up to {highest} returned one of transaction {newer[0]}."
    end = keys[-1] if len(found) >= request["limit"] else high
    for key, locks in state.locks.items():
        for owner, lock in locks.items():
            # Before v7.6 a scan does not show the locks in memory.
            is_due = lock.is_certain and (lock.kind != PESSIMISTIC or not state.keeps_locks_in_memory)
            if is_due and low <= key < end and owner <= highest and (key, owner) not in found:
                yield f"The scan of locks missed that of transaction {owner} on {key}."


def _judge_status(state: State, request: Message, answer: Message) -> Iterator[str]:
    key, start, action = request["primary_key"], request["lock_ts"], answer.get("action")
    lock, about = state.certain(key, start), f"The status of transaction {start} on {key}"
    if answer.get("lock_ttl"):
        yield from _compare_lock(state, key, start, answer.get("lock_info", {}) | {"lock_ttl": answer["lock_ttl"]})
        yield from _judge_live_lock(request, answer, about)
    elif action in _EXPIRING:
        if start not in state.holders(key):
            yield f"{about} says that a lock has expired, but there was none."
        elif lock and start >= state.stretch and not _has_expired(start, lock.ttl, request):
            yield f"{about} says that its lock has expired, although it had a lifetime of {lock.ttl} ms."
        elif lock and lock.is_async and not request.get("force_sync_commit"):
            yield f"{about} ended the lock of an async commit, which only its secondary keys can decide."
        elif lock and action != _EXPIRING[lock.kind == PESSIMISTIC and "resolving_pessimistic_lock" in request]:
            yield f"{about} has the action {action}, which does not fit a lock of the type {lock.kind}."
    elif lock and lock.primary == key and start not in (*state.commits[key], *state.rollbacks[key]):
        yield f"{about} missed its lock."
    elif not _fits_records(state, request, answer):
        yield f"{about} does not fit the records that the requests have left there."


def _judge_live_lock(request: Message, answer: Message, about: str) -> Iterator[str]:
    info, caller = answer.get("lock_info", {}), request.get("caller_start_ts", 0)
    is_left_alone = info.get("use_async_commit", False) and not request.get("force_sync_commit")
    if info.get("primary_lock") != request["primary_key"]:
        yield f"{about} comes from a lock that is not the primary one."
    elif not is_left_alone and _has_expired(request["lock_ts"], answer["lock_ttl"], request):
        yield f"{about} keeps a lock whose lifetime of {answer['lock_ttl']} ms has ended."
    may_pass = not is_left_alone and (caller == HIGHEST or 0 < caller < info.get("min_commit_ts", 0))
    if answer.get("action") == "MinCommitTSPushed" and not may_pass:
        yield f"{about} lets a read at {caller} pass a lock that may commit before it."
    elif answer.get("action") != "MinCommitTSPushed" and caller and not is_left_alone:
        yield f"{about} does not let a read at {caller} pass a lock that it could push."


def _has_expired(start: int, ttl: int, request: Message) -> bool:
    return start // MILLISECOND_TS + ttl < request["current_ts"] // MILLISECOND_TS


def _fits_records(state: State, request: Message, answer: Message) -> bool:
    key, start, action = request["primary_key"], request["lock_ts"], answer.get("action")
    if start in state.commits[key] or answer.get("commit_version"):
        return not action and answer.get("commit_version") == state.commits[key].get(start)
    if not action:
        return start in state.rollbacks[key]
    expected = "LockNotExistDoNothing" if request.get("resolving_pessimistic_lock") else "LockNotExistRollback"
    return action == expected and "rollback_if_not_exist" in request and (key, start) not in state.protected


def _judge_secondaries(state: State, request: Message, answer: Message) -> Iterator[str]:
    keys, start = request["keys"], request["start_version"]
    if all(state.prewritten(key, start) for key in keys):
        if sorted(lock.get("key", "") for lock in answer.get("locks", ())) != sorted(keys):
            yield f"The store did not show the locks of transaction {start} on each of {', '.join(keys)}."
    elif len(answer.get("locks", ())) == len(keys):
        yield f"The store showed all secondary locks of transaction {start}, although one is not prewritten."


def _judge_heartbeat(state: State, request: Message, answer: Message) -> Iterator[str]:
    key, start = request["primary_lock"], request["start_version"]
    lock = state.certain(key, start)
    if start not in state.holders(key):
        yield f"The store prolonged a lock of transaction {start} on {key}, which had none."
    elif (ttl := answer.get("lock_ttl", 0)) < (least := max(request["advise_lock_ttl"], lock.ttl if lock else 0)):
        yield f"The heartbeat left the lock of transaction {start} a lifetime of {ttl} ms, and not {least} ms."


def _judge_lock_record(state: State, key: str, owner: int | None) -> Iterator[Fault]:
    if owner and owner not in state.holders(key):
        yield "wrong-lock", f"The store showed a lock of transaction {owner} on {key}, which had none."
    for start in state.locks[key]:
        if start != owner and state.prewritten(key, start):
            yield "wrong-lock", f"The records of {key} lack the lock of transaction {start}."


def _judge_records(state: State, key: str, info: Message, asked: int) -> Iterator[Fault]:
    """Judge the records of a key. ``MvccGetByStartTs`` omits the records after that of the transaction ``asked``."""
    writes = {(write.get("start_ts", 0), write.get("commit_ts", 0)) for write in info.get("writes", ())}
    newest = state.commits[key].get(asked, asked) or HIGHEST
    for start, ts in sorted(writes - state.possible_records(key)):
        yield "wrong-record", f"{key} has a record of transaction {start} at {ts}, which no request had left by then."
    for start, ts in state.commits[key].items():
        if state.safe_point < ts <= newest and (start, ts) not in writes:
            yield "wrong-record", f"{key} lacks the commit of transaction {start} at {ts}."
    for start in sorted(state.rollbacks[key] - {ts for _, ts in writes}):
        if state.safe_point < start <= newest and (key, start) in state.protected:
            yield "wrong-record", f"{key} lacks the rollback that has decided transaction {start}."
    for start in (value.get("start_ts", 0) for value in info.get("values", ())):
        txn = state.history.txns.get(start)
        is_owned = start in (*state.locks[key], *state.commits[key], *state.flashbacks)
        # A later flush leaves the long value of an earlier one, and so does a rollback that writes no record.
        if not (is_owned or (txn and "generation" in txn.request) or (key, start) in state.unrecorded):
            yield "wrong-record", f"{key} keeps a value of transaction {start}, which has neither a lock nor a commit."


_JUDGES: Final = frozendict({
    "KvScanLock": _judge_scan,
    "KvCheckTxnStatus": _judge_status,
    "KvCheckSecondaryLocks": _judge_secondaries,
    "KvTxnHeartBeat": _judge_heartbeat,
})
