"""The promises about single answers, given the versions that the program has committed.

=====================  ==========================================================================================
anomaly                promise
=====================  ==========================================================================================
``wrong-snapshot``     A read returns the newest versions at its timestamp: all of them, in order, up to its limit.
``uncommitted-read``   A read at read committed, or at the highest timestamp, returns a committed value.
``outdated-answer``    A lock returns the version at its timestamp. A get at the highest timestamp sees each
                       acknowledged commit, and a pipelined transaction reads what it has flushed last. A read that
                       checks its timestamp fails if an acknowledged commit is newer.
=====================  ==========================================================================================

``errors.py``, ``obstacles.py`` and ``locks.py`` judge the rest of an answer.
"""

from collections.abc import Iterator
from typing import Final

from quorumquake.checkers.fuzz.programs import Violation
from quorumquake.checkers.fuzz.requests.errors import false_errors
from quorumquake.checkers.fuzz.requests.history import ABSENT, READS, Fault, History, Version, shown, start_of
from quorumquake.checkers.fuzz.requests.locks import wrong_locks
from quorumquake.checkers.fuzz.requests.obstacles import missed_obstacles
from quorumquake.checkers.fuzz.requests.state import State
from quorumquake.harness.records.fuzz.requests import HIGHEST, Message, Sent

_EXISTS: Final = "a value"  # stands for the value in an answer that has only keys


def judge_answers(history: History) -> Iterator[Violation]:
    """Yield the wrong answers, in order."""
    state = State(history)
    for place, (step, sent) in enumerate(state.replay()):
        faults = [*false_errors(state, sent)]
        if sent.call in READS and "error" not in sent.answer:
            faults += _judge_read(state, place, sent)
        elif sent.call == "KvPessimisticLock" and not sent.answer.get("errors"):
            faults += _judge_lock(history, sent)
        elif sent.call == "KvBufferBatchGet":
            faults += _judge_buffer_read(state, sent)
        faults += [*missed_obstacles(state, sent), *wrong_locks(state, sent)]
        yield from (Violation(rule, (step,), words) for rule, words in faults)


def _judge_read(state: State, place: int, sent: Sent) -> Iterator[Fault]:
    history, request, ts = state.history, sent.request, sent.request["version"]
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
        yield from _missed_newer_commit(state, place, sent, key)
        value = _EXISTS if is_key_only and pair else pair.get("value", ABSENT)
        allowed = _allowed_values(state, place, sent, key)
        if value not in {_EXISTS if is_key_only and allowed_value else allowed_value for allowed_value in allowed}:
            is_committed = not value or is_key_only or value in (version.value for version in history.versions(key))
            rule = "uncommitted-read" if not is_committed else "outdated-answer" if ts == HIGHEST else "wrong-snapshot"
            when = "the highest timestamp" if ts == HIGHEST else ts
            yield rule, f"The read at {when} returned {shown(value)} for {key}, and not {shown(allowed[-1])}."
        elif (named := pair.get("commit_ts")) and (named, value) not in (
            version[:2] for version in history.versions(key)
        ):
            yield "wrong-snapshot", f"The read says that {value} was committed at {named}."
        elif value and request.get("need_commit_ts") and not named:
            yield "wrong-snapshot", f"The read had to say when {value} was committed."
        elif sent.call == "KvGet" and pair.get("not_found", False) == bool(value):
            yield "wrong-snapshot", f"The read returned {shown(value)} for {key}, and its not_found says the opposite."


def _missed_newer_commit(state: State, place: int, sent: Sent, key: str) -> Iterator[Fault]:
    """Judge a read with ``RCCheckTS``: TiDB sends it at an old timestamp, and it must fail if its key has changed."""
    if sent.request.get("context", {}).get("isolation_level") != "RCCheckTS":
        return
    ts = sent.request["version"]
    known = (*_acknowledged(state.history, place, sent, key), state.version_at(key))
    if newer := [version.ts for version in known if version.ts > ts and version.start not in state.flashbacks]:
        yield "outdated-answer", f"The read at {ts} had to fail, because {key} had a newer commit at {newer[0]}."


def _acknowledged(history: History, place: int, sent: Sent, key: str) -> list[Version]:
    """Return the versions that were acknowledged before a read, unless the read passes their locks."""
    told = {start_of(earlier.request) for _, earlier in history.exchanges[:place] if earlier.told}
    passed = sent.request.get("context", {}).get("resolved_locks", ())
    return [version for version in history.versions(key) if version.start in told and version.start not in passed]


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


def _allowed_values(state: State, place: int, sent: Sent, key: str) -> list[str]:
    """Return the values that a read may return for a key, the newest last."""
    history, context, ts = state.history, sent.request.get("context", {}), sent.request["version"]
    recorded = state.version_at(key, ts)
    if context.get("isolation_level") == "RC":  # it passes the locks of transactions that have committed
        return [recorded.value, *(version.value for version in history.versions(key) if recorded.ts < version.ts <= ts)]
    if ts != HIGHEST:
        return [history.version_at(key, ts).value]
    oldest = max(version.ts for version in (recorded, *_acknowledged(history, place, sent, key)))
    newer = [version.value for version in history.versions(key) if oldest < version.ts <= sent.clock + 1]
    return [history.version_at(key, oldest).value, *newer]


def _judge_lock(history: History, sent: Sent) -> Iterator[Fault]:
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


def _item[T](answer: Message, name: str, index: int, otherwise: T) -> T:
    items = answer.get(name, ())
    return items[index] if index < len(items) else otherwise


def _judge_buffer_read(state: State, sent: Sent) -> Iterator[Fault]:
    """Judge the values of a transaction's own flushes. A key that others have rolled back is missing."""
    locks = {key: state.prewritten(key, sent.request["version"]) for key in sent.request["keys"]}
    flushed = {key: lock.mutation.get("value", ABSENT) for key, lock in locks.items() if lock}
    returned = {_key_in(pair): pair.get("value", ABSENT) for pair in sent.answer.get("pairs", ())}
    for key in sorted(flushed.keys() | returned.keys()):
        if returned.get(key) != flushed.get(key):
            words = f"The transaction read {shown(returned[key]) if key in returned else 'nothing'} for {key}"
            yield "outdated-answer", f"{words}, which is not what it had flushed last."
