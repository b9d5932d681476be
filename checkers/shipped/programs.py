"""Recognises the shipped findings in the programs of ``fuzz``.

A finding matches only if the record has each link of the cause on its page in docs/findings/, and the model finds
nothing else wrong in the program. Steps and symptom alone give a resemblance.
"""

import re
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from quorumquake.checkers.fuzz.lost_locks import LOST_LOCK
from quorumquake.checkers.fuzz.programs import CRASH, STUCK, Violation, judge
from quorumquake.checkers.fuzz.requests.judge import broken_promise
from quorumquake.checkers.fuzz.requests.raw import DELETE_MARK
from quorumquake.checkers.shipped.stale_old_value import WRONG_OLD_VALUE, sent_cached_values_in_program
from quorumquake.harness.core.known import Recognition, contains
from quorumquake.harness.records.fuzz.steps import (
    ABSENT,
    READS,
    UNDONE,
    WRITES,
    Exchange,
    MetLock,
    Program,
    Step,
    StepOutcome,
    Trace,
)
from quorumquake.harness.records.shipped import shipped_findings

_UNPROTECTED: Final = "unprotected-rollback"
_PANIC: Final = "txn record found but not expected"
# ``rollback_lock`` has found a prewrite's lock beside the commit record. The file's line and the path's beginning
# differ between builds.
_PANIC_OF_ROLLBACK: Final = re.compile(
    rf"{_PANIC}: Write .* lock_type: (?:Put|Delete|Lock),"
    r'.*location\W+(?:[^]"]*/)?src/storage/txn/actions/check_txn_status\.rs:'
)
_RETRIES: Final = 3  # so many equal requests are a loop
_QUIET: Final = 20  # after so many requests without a question about the status, client-go takes it from its cache
_DECIDED: Final = ("committed", "rolled-back")  # client-go caches these answers


class _Case(NamedTuple):
    """A program that has broken a rule, and the call that broke it."""

    trace: Trace
    violation: Violation
    step: Step
    outcome: StepOutcome

    def is_valid_with(self, repaired: StepOutcome) -> bool:
        """Return whether the program keeps all rules if the call has this outcome instead."""
        outcomes = tuple(repaired if outcome is self.outcome else outcome for outcome in self.trace.outcomes)
        return judge(Trace(self.trace.program, outcomes)) is None


def recognise_program(
    program: Program,
    outcomes: Sequence[StepOutcome],
    found: Violation | str,
    versions: Sequence[str],
    client_go: str = "",
) -> Recognition | None:
    """Return the shipped finding that a failed program matches or resembles; None if there is none.

    Args:
        program: the program. For a crash it must be the only one that ran.
        outcomes: what the interpreter has recorded; a crash needs none.
        found: the rule that it broke, or the text of the server's crash with its location.
        versions: the versions that the stores report.
        client_go: the version of client-go. Like an unknown version of a store, an empty one may have any fix.
    """
    if program.requests:
        candidates = _proved_by_requests(outcomes, found, versions) if isinstance(found, Violation) else {}
    elif isinstance(found, str) or found.rule == CRASH:
        text = found if isinstance(found, str) else found.message
        is_proven = bool(_PANIC_OF_ROLLBACK.search(text)) and _repeats_lock_and_prewrite(program)
        if not is_proven:
            return resembled_crash(text, versions)
        candidates = {"late-lock-panic": True}
    elif found.rule == LOST_LOCK:  # the record does not show where the store kept the lock
        candidates = {"hidden-lock": False} if program.kinds >= {"fair-lock", UNDONE} else {}
    else:
        trace = Trace(program, tuple(outcomes))
        case = _Case(trace, found, *trace.rows()[found.steps[0] - 1][1:])
        candidates = {name: proves(case) for name, (resembles, proves) in _MATCHERS.items() if resembles(case)}
    if not candidates:
        return None
    name = max(candidates, key=candidates.__getitem__)
    finding = shipped_findings()[name]
    tested = [client_go] if finding.component == "client-go" else versions
    return finding.match(tested) if candidates[name] else finding.resemblance(tested)


def _proved_by_requests(outcomes: Sequence[StepOutcome], found: Violation, versions: Sequence[str]) -> dict[str, bool]:
    """Return the finding that a program of single requests proves. Its clients avoid the other bugs that we know."""
    if found.about == DELETE_MARK:
        return {"deleted-key-ttl": True}
    # Other causes can lose a rollback too, so a release with the fix gets no label.
    is_affected = any(map(shipped_findings()[_UNPROTECTED].affects, versions))
    if is_affected and found == broken_promise(outcomes) and not broken_promise(outcomes, protects_optimistic=False):
        return {_UNPROTECTED: True}
    return {}


def resembled_crash(text: str, versions: Sequence[str]) -> Recognition | None:
    """Return the known bug of these versions of TiKV whose panic a crash beside programs resembles, if there is one."""
    for finding in shipped_findings().values():
        symptom = finding.symptom
        has_symptom = symptom and CRASH in symptom.anomalies and not symptom.fault and contains(text, symptom.message)
        if has_symptom and (label := finding.resemblance(versions)):
            return label
    return None


def _repeats_lock_and_prewrite(program: Program) -> bool:
    """Return whether a transaction undoes a fair lock, commits its key, and then repeats the lock and the prewrite."""
    for undone in (step for step in program.steps if (step.call, step.mode) == ("fair-lock", UNDONE)):
        later = (step for step in program.steps[program.steps.index(undone) :] if step.txn == undone.txn)
        of_key = (step for step in later if undone.keys in step.keys or not step.keys)
        calls = (
            f"repeat {step.mode}" if step.call == "repeat" else step.call for step in of_key if step.mode != UNDONE
        )
        names = ("lock" if call in (*WRITES, "lock-if-exists") else call for call in calls)
        if all(name in names for name in ("lock", "commit", "repeat lock", "repeat prewrite")):  # in this order
            return True
    return False


# Calls that stay open.


def _is_stuck_after_late_lock(case: _Case) -> bool:
    """Return whether a call is stuck in a program whose lock, or the rollback of a lock, may have come late."""
    causes = (("repeat", "lock"), ("fair-lock", UNDONE))
    return case.violation.rule == STUCK and any((step.call, step.mode) in causes for step in case.trace.program.steps)


class _Wait(NamedTuple):
    """The pessimistic lock that a stuck call meets again and again, and the requests about the lock's transaction.

    Attributes:
        status: the last answer about the state of that transaction. client-go has long stopped asking.
        since: the requests about it since the store granted the lock.
    """

    lock: MetLock
    status: Exchange
    since: list[Exchange]


def _wait_of(case: _Case) -> _Wait | None:
    """Return what a stuck call waits for, if no store was asked to remove that lock, and all else is valid."""
    exchanges = sorted(case.outcome.exchanges, key=lambda exchange: exchange.last)
    loop = next((sent for sent in reversed(exchanges) if sent.request != "resolve"), None)  # it still goes on
    if loop is None or loop.txn != case.step.txn or loop.times < _RETRIES or case.step.call in READS:
        return None
    lock = loop.lock
    if lock is None or not lock.pessimistic or not case.is_valid_with(replace(case.outcome, stuck=False)):
        return None
    of_owner = [exchange for exchange in exchanges if exchange.txn == lock.txn]
    granted = [
        sent.last for sent in of_owner if (sent.request, sent.answer) == ("lock", "accepted") and lock.key in sent.keys
    ]
    if not granted:
        return None
    since = [exchange for exchange in of_owner if exchange.last > granted[-1]]
    if any(_should_remove(exchange, lock) for exchange in since):
        return None  # the store has kept the lock, which is another bug
    statuses = [exchange for exchange in of_owner if exchange.request == "status"]
    if not statuses or loop.last - statuses[-1].last < _QUIET:
        return None
    return _Wait(lock, statuses[-1], since)


def _should_remove(exchange: Exchange, lock: MetLock) -> bool:
    if exchange.request == "status":
        return exchange.keys == lock.key and exchange.answer != "alive"
    if lock.key in exchange.spared:
        return False
    return exchange.request in ("resolve", "unlock") and (lock.key in exchange.keys or not exchange.keys)


def _resolves_only_async_keys(case: _Case) -> bool:
    """Return whether each retry resolves the keys of an async commit, among which the locked key is not."""
    wait = _wait_of(case)
    if wait is None:
        return False
    resolves = any(exchange.request == "resolve" and exchange.times >= _RETRIES for exchange in wait.since)
    return wait.status.answer == "async" and wait.lock.key not in wait.status.listed and resolves


def _trusts_cached_status(case: _Case) -> bool:
    """Return whether the lock names itself as primary, client-go knows the transaction's end, and does nothing."""
    wait = _wait_of(case)
    if wait is None:
        return False
    is_idle = all(exchange.times < _RETRIES or exchange.last <= wait.status.last for exchange in wait.since)
    return wait.lock.key == wait.lock.primary and wait.status.answer in _DECIDED and is_idle


# Wrong answers.


def _is_false_failure_with_check(case: _Case) -> bool:
    kinds = {kind for step in case.trace.program.steps if step.txn == case.step.txn for kind in step.kinds}
    is_async = case.step.mode in ("async", "one-phase")
    return case.violation.rule == "false-failure" and is_async and kinds >= {"insert", "delete"}


def _failed_at_unlisted_check(case: _Case) -> bool:
    """Return whether each denied commit had prewritten all listed keys, and failed at a key that it only checks."""
    denied = [(step, outcome) for _, step, outcome in case.trace.rows() if outcome.committed]
    return case.violation.by_library and all(_has_unlisted_check(case.trace, *denial) for denial in denied)


def _has_unlisted_check(trace: Trace, commit: Step, outcome: StepOutcome) -> bool:
    prewrites = [sent for sent in outcome.exchanges if (sent.txn, sent.request) == (commit.txn, "async-prewrite")]
    listed = {key for prewrite in prewrites for key in prewrite.listed}
    written = {key for prewrite in prewrites if prewrite.answer in ("accepted", "unknown") for key in prewrite.keys}
    failed = {key for sent in prewrites if sent.answer in ("refused", "locked") for key in sent.keys} - written
    calls: dict[str, list[str]] = {}
    for _, step, out in trace.rows():
        if step.txn == commit.txn and step.call in WRITES and step.mode != UNDONE and out.status == "ok":
            calls.setdefault(step.keys, []).append(step.call)
    checked = {key for key, made in calls.items() if (made[0], made[-1]) == ("insert", "delete")}
    return bool(listed and failed) and listed <= written and failed <= checked - listed


def _is_repeated_shared_lock(case: _Case) -> bool:
    return case.step.call == "shared-lock" and case.violation.anomaly_in(case.trace) == "wrong-retry"


def _lost_values_in_retry(case: _Case) -> bool:
    """Return whether the store gave right values in each answer that was lost, and none in its answer to the retry."""
    rows = case.trace.rows()
    outcomes = (_with_lost_values(step, out) if step.call == "shared-lock" else out for _, step, out in rows)
    return judge(Trace(case.trace.program, tuple(outcomes))) is None


def _with_lost_values(step: Step, outcome: StepOutcome) -> StepOutcome:
    values = dict(outcome.values)
    answered: dict[str, list[str]] = {}
    for exchange in sorted(outcome.exchanges, key=lambda exchange: exchange.first):
        if (exchange.txn, exchange.request, exchange.answer) == (step.txn, "shared-lock", "accepted"):
            for key, value in exchange.values:
                answered.setdefault(key, []).append(value)
    lost = {key: said[0] for key, said in answered.items() if values.get(key) == said[-1] == ABSENT}
    return replace(outcome, values=tuple((values | lost).items()))


def _is_open_reverse_scan(case: _Case) -> bool:
    return case.step.call == "open-reverse-scan" and case.violation.rule == "wrong-snapshot"


def _asked_no_region(case: _Case) -> bool:
    """Return whether client-go asked none of the scan's regions, and the program is valid without such scans."""
    rows = case.trace.rows()
    empty = [out for _, step, out in rows if step.call == "open-reverse-scan" and out.unasked == step.keys]
    others = tuple(replace(out, status="fail") if out in empty else out for out in case.trace.outcomes)
    return case.violation.by_library and case.outcome in empty and judge(Trace(case.trace.program, others)) is None


# By the id of a finding: whether a case has its symptom, and whether the record proves its cause.
_MATCHERS: Final[frozendict[str, tuple[Callable[[_Case], bool], Callable[[_Case], bool]]]] = frozendict({
    "lock-beside-async-commit": (
        lambda case: _is_stuck_after_late_lock(case) and bool(case.trace.program.kinds & {"async", "one-phase"}),
        _resolves_only_async_keys,
    ),
    "late-primary-lock": (_is_stuck_after_late_lock, _trusts_cached_status),
    "unlisted-check": (_is_false_failure_with_check, _failed_at_unlisted_check),
    "repeated-shared-lock": (_is_repeated_shared_lock, _lost_values_in_retry),
    "open-reverse-scan": (_is_open_reverse_scan, _asked_no_region),
    "feed-stale-old-value": (
        lambda case: case.violation.rule == WRONG_OLD_VALUE,
        lambda case: sent_cached_values_in_program(case.trace),
    ),
})
# The findings that a program can match.
PROVABLE: Final = frozenset(("late-lock-panic", "deleted-key-ttl", _UNPROTECTED, *_MATCHERS))
