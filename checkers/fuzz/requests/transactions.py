"""The promises about whole transactions. The MVCC records at the end say which ones have committed.

=====================  ==========================================================================================
anomaly                promise
=====================  ==========================================================================================
``wrong-record``       A commit record has the mutation that its transaction sent.
``torn-commit``        A transaction commits all its keys or none, once, and at one timestamp.
``wrong-outcome``      If an answer reports a commit or a rollback to a client or a resolver, that outcome happened.
``wrong-timestamp``    A commit is above its ``min_commit_ts``, and the next timestamp of PD sees it.
``missed-conflict``    Nobody else commits a key between a transaction's start, or its lock, and its commit.
``duplicate-insert``   A key that a committed transaction inserted or checked was absent.
``missed-assertion``   An assertion that the store must check was true, if its transaction has committed.
=====================  ==========================================================================================
"""

from collections.abc import Iterator
from typing import Final

from quorumquake.checkers.fuzz.programs import Violation
from quorumquake.checkers.fuzz.requests.history import CHECK, History, Txn, shown, start_of
from quorumquake.harness.records.fuzz.requests import Sent

_RECORD_TYPES: Final = frozendict({"Put": "Put", "Insert": "Put", "Del": "Del", "Lock": "Lock", "SharedLock": "Lock"})
_ROLLED_BACK: Final = (None, "TTLExpireRollback", "LockNotExistRollback")
_UNCHECKED_ABOVE: Final = 12  # mutations; with more, TiKV may skip the check if their range is empty


def judge_records(history: History) -> Iterator[Violation]:
    """Yield the violations in the commit records. The other promises assume that the records are right."""
    for key, write in history.strays:
        words = f"{key} has a commit record of transaction {write['start_ts']}, which never wrote that key."
        yield Violation("wrong-record", (history.end,), words)
    for txn in history.committed():
        steps = txn.step, history.end
        for key in sorted((txn.stored.keys() | txn.listed) & history.watched.keys()):
            records = txn.records.get(key, [])
            if (found := [record["commit_ts"] for record in records]) != [txn.commit_ts]:
                has = f"has it at {' and '.join(map(str, sorted(found)))}" if found else "lacks it"
                words = f"Transaction {txn.start} committed at {txn.commit_ts}, but the key {key} {has}."
                yield Violation("torn-commit", steps, words)
                continue
            mutation, kind = txn.stored[key], records[0].get("type", "Put")
            value = (records[0]["value"] or "") if kind == "Put" else ""
            if (kind, value) != (_RECORD_TYPES[mutation.get("op", "Put")], mutation.get("value", "")):
                sent = f"{mutation.get('op', 'Put')} with {shown(mutation.get('value', ''))}"
                words = f"Transaction {txn.start} sent {sent} for {key}, and committed {kind} with {shown(value)}."
                yield Violation("wrong-record", steps, words)


def judge_transactions(history: History) -> Iterator[Violation]:
    """Yield the broken promises about outcomes, timestamps, conflicts and constraints."""
    for step, sent in history.exchanges:
        start, said = start_of(sent.request), _outcome_in(sent)
        if said is not None and said != (actual := history.commit_ts(start)):
            words = f"The answer means that transaction {start} {_fate(said)}, but it {_fate(actual)}."
            yield Violation("wrong-outcome", (step, history.end), words)
        ts = max(sent.answer.get("min_commit_ts", 0), sent.answer.get("one_pc_commit_ts", 0))
        if sent.call == "KvPrewrite" and ts and not sent.request["min_commit_ts"] <= ts <= sent.clock + 1:
            bounds = f"{sent.request['min_commit_ts']} to {sent.clock + 1}"
            yield Violation("wrong-timestamp", (step,), f"The store chose {ts} for a commit, and not one of {bounds}.")
    for txn in history.committed():
        yield from _conflicts(history, txn)
        yield from _constraints(history, txn)


def _outcome_in(sent: Sent) -> int | None:
    """Return the commit timestamp that an answer asserts, or 0 for a rollback; None if it asserts neither."""
    answer = sent.answer
    if sent.told is not None or "error" in answer:
        return sent.told
    if sent.call == "KvCheckTxnStatus" and not answer.get("lock_ttl") and answer.get("action") in _ROLLED_BACK:
        return answer.get("commit_version", 0)
    if sent.call == "KvCheckSecondaryLocks" and len(answer.get("locks", ())) < len(sent.request["keys"]):
        return answer.get("commit_ts", 0)
    if sent.call == "KvCleanup":
        return answer.get("commit_version", 0)
    return answer.get("one_pc_commit_ts") if sent.call == "KvPrewrite" else None


def _fate(commit_ts: int) -> str:
    return f"committed at {commit_ts}" if commit_ts else "did not commit"


def _conflicts(history: History, txn: Txn) -> Iterator[Violation]:
    for key, mutation in txn.stored.items():
        action = txn.actions.get(key)
        if action == "SKIP_PESSIMISTIC_CHECK" or key not in history.watched:
            continue
        since = _locked_at(history, txn.start, key) if action == "DO_PESSIMISTIC_CHECK" else txn.start
        for other in history.committed():
            if key not in other.stored or not since < other.commit_ts < txn.commit_ts:
                continue
            if {mutation.get("op"), other.stored[key].get("op")} != {"SharedLock"}:
                words = (
                    f"Transaction {txn.start} relied on {key} from {since} on, and committed at {txn.commit_ts}."
                    f" Transaction {other.start} committed that key in between, at {other.commit_ts}."
                )
                yield Violation("missed-conflict", (txn.step, other.step), words)


def _locked_at(history: History, start: int, key: str) -> int:
    """Return the timestamp of the newest lock of a key that its client has seen granted."""
    newest = start
    for _, sent in history.of_call("KvPessimisticLock"):
        request, answer = sent.request, sent.answer
        is_asked = start_of(request) == start and any(mutation["key"] == key for mutation in request["mutations"])
        if is_asked and not sent.fate and not answer.get("errors"):
            conflict_ts = (answer.get("results") or [{}])[0].get("locked_with_conflict_ts", 0)
            newest = max(newest, request["for_update_ts"], conflict_ts)
    return newest


def _constraints(history: History, txn: Txn) -> Iterator[Violation]:
    level, is_small = txn.request.get("assertion_level"), len(txn.mutations) <= _UNCHECKED_ABOVE
    checks_assertions = level == "Strict" or (level == "Fast" and is_small and not txn.actions)
    for key, mutation in txn.mutations.items():
        op = mutation.get("op")
        before = history.version_at(key, txn.start if op == CHECK else txn.commit_ts - 1).value
        had = f"Transaction {txn.start} committed, although {key} had {shown(before)}"
        if op in ("Insert", CHECK) and before:
            yield Violation("duplicate-insert", (txn.step,), f"{had}, and had to be absent.")
        is_first = txn.request.get("generation") is None  # TiKV checks only the first flush of a key
        assertion = mutation.get("assertion") if checks_assertions and is_first and op != CHECK else None
        if assertion and (assertion == "Exist") != bool(before):
            yield Violation("missed-assertion", (txn.step,), f"{had}, against its assertion {assertion}.")
