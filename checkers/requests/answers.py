"""The promises about single answers, given the versions that the program has committed.

=====================  ==========================================================================================
anomaly                promise
=====================  ==========================================================================================
``wrong-snapshot``     A read returns the newest versions at its timestamp: all of them, in order, up to its limit.
``uncommitted-read``   A read at read committed, or at the highest timestamp, returns a committed value.
``outdated-answer``    A lock returns the version at its timestamp. A get at the highest timestamp sees each
                       acknowledged commit, and a pipelined transaction reads what it has flushed last. A read that
                       checks its timestamp fails if an acknowledged commit is newer.
``wrong-error``        An error is true: the lock, the conflict or the key that it names exists, and is in the way.
=====================  ==========================================================================================
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, TypeVar

from quorumquake.checkers.requests.history import ABSENT, History, Version, shown, start_of
from quorumquake.checkers.store.programs import Violation
from quorumquake.harness.core.requests import HIGHEST, Message, Sent

_READS: Final = ("KvGet", "KvBatchGet", "KvScan")
_LOCKING: Final = ("KvPessimisticLock", "KvPrewrite", "KvFlush")
_EXISTS: Final = "a value"  # stands for the value in an answer that has only keys

T = TypeVar("T")
Fault = tuple[str, str]  # an anomaly, and its sentence


def judge_answers(history: History) -> Iterator[Violation]:
    """Yield the wrong answers, in order."""
    for place, (step, sent) in enumerate(history.exchanges):
        faults = [*_false_errors(history, sent)]
        if sent.call in _READS and "error" not in sent.answer:
            faults += _read(history, place, sent)
        elif sent.call == "KvPessimisticLock" and not sent.answer.get("errors"):
            faults += _lock(history, sent)
        elif sent.call == "KvBufferBatchGet":
            faults += _buffer(history, place, sent)
        yield from (Violation(rule, (step,), words) for rule, words in faults)


def _read(history: History, place: int, sent: Sent) -> Iterator[Fault]:
    request, ts = sent.request, sent.request["version"]
    pairs = [sent.answer | {"key": request["key"]}] if sent.call == "KvGet" else sent.answer.get("pairs", [])
    if any("conflict" in pair.get("error", {}) for pair in pairs):
        return  # the client tries again at a new timestamp; the key in this error is an internal one
    is_key_only = request.get("key_only", False)
    returned = {_key_in(pair): pair for pair in pairs}
    asked = _keys_asked(history, sent, list(returned))
    if len(returned) < len(pairs) or [key for key in asked if key in returned] != list(returned):
        yield (
            "wrong-snapshot",
            f"The read returned the keys {', '.join(map(_key_in, pairs))}, which it did not ask for.",
        )
        return
    for key in asked:
        if "error" in (pair := returned.get(key, {})):
            continue
        yield from _passed_newer(history, place, sent, key)
        value = _EXISTS if is_key_only and pair else pair.get("value", ABSENT)
        allowed = _allowed(history, place, sent, key)
        if value not in {_EXISTS if is_key_only and each else each for each in allowed}:
            is_committed = not value or is_key_only or value in (each.value for each in history.versions(key))
            rule = "uncommitted-read" if not is_committed else "outdated-answer" if ts == HIGHEST else "wrong-snapshot"
            when = "the highest timestamp" if ts == HIGHEST else ts
            yield rule, f"The read at {when} returned {shown(value)} for {key}, and not {shown(allowed[-1])}."
        elif (named := pair.get("commit_ts")) and (named, value) not in (each[:2] for each in history.versions(key)):
            yield "wrong-snapshot", f"The read says that {value} was committed at {named}."


def _passed_newer(history: History, place: int, sent: Sent, key: str) -> Iterator[Fault]:
    """Judge a read that TiDB sends at an old timestamp, and trusts to fail if its key has changed since."""
    if sent.request.get("context", {}).get("isolation_level") != "RCCheckTS":
        return
    ts = sent.request["version"]
    if newer := [each.ts for each in _acknowledged(history, place, sent, key) if each.ts > ts]:
        yield "outdated-answer", f"The read at {ts} had to fail, because {key} had a newer commit at {newer[0]}."


def _acknowledged(history: History, place: int, sent: Sent, key: str) -> list[Version]:
    """Return the versions that were acknowledged before a read, unless the read passes their locks."""
    told = {start_of(each.request) for _, each in history.exchanges[:place] if each.told}
    passed = sent.request.get("context", {}).get("resolved_locks", ())
    return [each for each in history.versions(key) if each.start in told and each.start not in passed]


def _key_in(pair: Message) -> str:
    return pair.get("key") or pair.get("error", {}).get("locked", {}).get("key", "?")


def _keys_asked(history: History, sent: Sent, returned: list[str]) -> list[str]:
    """Return the keys that a read must answer for, in the order of its answer.

    A scan that reaches its limit answers only for the keys up to the last one that it returns.
    """
    request = sent.request
    if sent.call != "KvScan":
        keys = request.get("keys") or [request["key"]]
        return [key for key in returned if key in keys] + [key for key in keys if key not in returned]
    is_reverse = request.get("reverse", False)
    low, high = sorted((request["start_key"], request["end_key"]))
    keys = sorted({key for key in (*history.keys(), *returned) if low <= key < high}, reverse=is_reverse)
    within = [key for key in keys if key in returned][: request["limit"]]
    return keys[: keys.index(within[-1]) + 1] if len(within) == request["limit"] else keys


def _allowed(history: History, place: int, sent: Sent, key: str) -> list[str]:
    """Return the values that a read may return for a key, the newest last."""
    context, ts = sent.request.get("context", {}), sent.request["version"]
    if context.get("isolation_level") == "RC":  # it passes the locks of transactions that have committed
        return [ABSENT, *(each.value for each in history.versions(key) if each.ts <= ts)]
    if ts != HIGHEST:
        return [history.version_at(key, ts).value]
    oldest = max((each.ts for each in _acknowledged(history, place, sent, key)), default=0)
    newer = [each.value for each in history.versions(key) if oldest < each.ts <= sent.clock + 1]
    return [history.version_at(key, oldest).value, *newer]


def _lock(history: History, sent: Sent) -> Iterator[Fault]:
    request, answer = sent.request, sent.answer
    for index, mutation in enumerate(request["mutations"]):
        result = _item(answer, "results", index, {})
        conflict_ts = result.get("locked_with_conflict_ts", 0)
        key, ts = mutation["key"], conflict_ts or request["for_update_ts"]
        actual = history.version_at(key, ts).value
        if "results" in answer:
            value, exists = result.get("value", ABSENT), result.get("existence", False)
        else:
            value, exists = (
                _item(answer, "values", index, ABSENT),
                not _item(answer, "not_founds", index, otherwise=False),
            )
        if (request.get("return_values") or conflict_ts) and value != actual:
            yield "outdated-answer", f"The lock at {ts} returned {shown(value)} for {key}, and not {shown(actual)}."
        elif (request.get("return_values") or request.get("check_existence")) and exists != bool(actual):
            said = "exists" if exists else "is absent"
            yield "outdated-answer", f"The lock at {ts} said that {key} {said}, but it had {shown(actual)}."
        elif mutation.get("assertion") == "NotExist" and actual:
            yield "duplicate-insert", f"The lock at {ts} was granted for an insert of {key}, which had {actual}."


def _item(answer: Message, name: str, index: int, otherwise: T) -> T:
    items = answer.get(name, ())
    return items[index] if index < len(items) else otherwise


def _buffer(history: History, place: int, sent: Sent) -> Iterator[Fault]:
    """Judge the values of a transaction's own flushes. A key may be missing, because others can roll it back."""
    earlier = [each for _, each in history.exchanges[:place] if each.call == "KvFlush"]
    flushes = [each for each in earlier if start_of(each.request) == sent.request["version"]]
    for pair in sent.answer.get("pairs", ()):
        values = {
            (flush.request["generation"], not flush.fate and not flush.answer.get("errors")): each.get("value", ABSENT)
            for flush in flushes
            for each in flush.request["mutations"]
            if each["key"] == pair.get("key")
        }
        acknowledged = max((generation for generation, is_seen in values if is_seen), default=0)
        if pair.get("value", ABSENT) not in (
            value for (generation, _), value in values.items() if generation >= acknowledged
        ):
            words = f"The transaction read {shown(pair.get('value', ABSENT))} for {_key_in(pair)}"
            yield "outdated-answer", f"{words}, which is not what it had flushed last."


def _false_errors(history: History, sent: Sent) -> Iterator[Fault]:
    answer = sent.answer
    errors = [
        *answer.get("errors", ()),
        *(each["error"] for each in (answer, *answer.get("pairs", ())) if "error" in each),
    ]
    for error in errors if sent.call in (*_READS, *_LOCKING, "KvCommit") else ():
        if reason := _why_false(history, sent, error):
            yield "wrong-error", reason


def _why_false(history: History, sent: Sent, error: Message) -> str:
    request, is_read = sent.request, sent.call in _READS
    if lock := error.get("locked"):
        return _why_no_lock(history, sent, lock)
    if is_read:
        is_expected = "conflict" in error and request.get("context", {}).get("isolation_level") == "RCCheckTS"
        return "" if is_expected else f"The read failed for another reason than a lock: {', '.join(error)}."
    if sent.call == "KvCommit":
        is_committed = history.commit_ts(start_of(request)) == request["commit_version"]
        is_refused = is_committed and "commit_ts_expired" not in error
        return f"The store refused a commit at {request['commit_version']}, which happened." if is_refused else ""
    ts = request["for_update_ts"] if sent.call == "KvPessimisticLock" else start_of(request)
    if (conflict := error.get("conflict")) and request.get("wait_timeout", -1) < 0:  # one that waited may always fail
        other_ts, other = conflict.get("conflict_commit_ts", 0), conflict.get("conflict_ts", 0)
        is_real = other_ts in (other, history.commit_ts(other))
        if not is_real or (other_ts <= ts and other_ts != start_of(request)):
            return f"The store named a conflict at {other_ts}, which is not in the way of a request at {ts}."
    key = error.get("already_exist", {}).get("key")
    is_false = key and sent.call != "KvFlush" and not history.version_at(key, ts).value  # a flush meets its own writes
    return f"The store said that {key} exists, but it was absent at {ts}." if is_false else ""


def _why_no_lock(history: History, sent: Sent, lock: Message) -> str:
    if "shared_lock_infos" in lock and sent.call not in _READS:
        return ""
    key, owner = lock.get("key"), lock.get("lock_version", 0)
    requests = (each.request for _, each in history.of_call(*_LOCKING) if start_of(each.request) == owner)
    if not any(mutation["key"] == key for each in requests for mutation in each["mutations"]):
        return f"The store named a lock of transaction {owner} on {key}, which never asked for one."
    is_harmless = (
        owner > sent.request.get("version", HIGHEST)
        or lock.get("lock_type", "Put") not in ("Put", "Del")
        or owner in sent.request.get("context", {}).get("resolved_locks", ())
    )
    if sent.call in _READS and is_harmless:
        return f"The read stopped at the lock of transaction {owner} on {key}, which cannot change its result."
    return ""
