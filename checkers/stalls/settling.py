"""Judges the operation ``settle``, in which the harness waits for regions and locks to come to rest after the faults.

A lock that survives its resolves is an anomaly, because a store has acknowledged its removal. Any other obstacle leaves
this verdict unknown; ``checker.py`` decides whether it is a stall.
"""

from collections.abc import Iterator
from typing import Final

import msgspec

from quorumquake.checkers.invariants import Finding, Suspected, Undecided
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.op import SETTLE, Op
from quorumquake.harness.core.text import abridged, count
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.history import History
from quorumquake.harness.records.stalls.settling import SettleResult

NAME: Final = "settling"
MOST_NAMED: Final = 3  # in the verdict; the history has all


def _read_settle(history: History) -> tuple[Op, Op, SettleResult]:
    """Return the invocation, the completion and the result of ``settle``. Raise Undecided if there is no result."""
    entries = [op for op in history.nemesis_ops() if op.f == SETTLE]
    if len(entries) < 2:
        raise Undecided("the run ended while it waited for regions and locks to settle")
    try:
        return entries[0], entries[-1], msgspec.convert(entries[-1].value, SettleResult)
    except msgspec.ValidationError as error:
        raise Suspected(f"the wait for regions and locks has no result: {entries[-1].error or error}") from None


def had_probes(history: History) -> bool:
    """Return whether ``settle`` has recorded its probes, which it did not in earlier versions."""
    return any(op.f == SETTLE and isinstance(op.value, dict) and "led" in op.value for op in history.nemesis_ops())


def find_stuck_locks(history: History) -> Iterator[Finding]:
    """Yield a finding for each lock that resolves do not remove. Raise Undecided if anything else has not settled."""
    invocation, completion, result = _read_settle(history)
    for survivor in result.survivors:
        if survivor.is_stuck:
            resolves = f"{survivor.resolves} acknowledged resolves in {survivor.for_ms / 1000:.0f} s"
            facts = Facts(stored_keys=(survivor.lock.key,), transactions=(survivor.lock.start_ts,))
            yield "surviving-lock", [completion.index], f"{survivor.lock} has survived {resolves}", facts
    if result.unsettled:
        named = abridged(result.unsettled, MOST_NAMED, "and ")
        waited_s = (completion.time - invocation.time) / SECOND
        raise Suspected(f"the healed cluster did not settle in {waited_s:.0f} s: {'; '.join(named)}")


def describe_settling(history: History) -> str:
    """Return half a sentence with the numbers of regions, replicas and locks that ``settle`` has verified."""
    _, _, result = _read_settle(history)
    replicas = "the stores do not reveal their replicas and merges"
    if result.replicas:
        replicas = f"{count(result.replicas, 'replica')} caught up"
    if result.led is not None:
        replicas += f", {result.led} led; the records of {count(result.compared, 'region')} compared"
    locks = f"{count(result.resolved, 'lock')} resolved, {result.alive} not expired"
    return f"{count(result.regions, 'region')} took a write, {replicas}; {locks}"
