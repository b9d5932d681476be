"""Finds a pessimistic lock that has vanished in a program of ``fuzz``.

TiKV may lose such a lock when a leader or a region changes, and the transaction then fails. So a lost lock is no
anomaly. But without such a cause, it breaks a rule of TiKV.
"""

from typing import Final, NamedTuple

from quorumquake.harness.records.fuzz.steps import UNDONE, Trace

LOST_LOCK: Final = "lost-lock"


class LostLock(NamedTuple):
    """A lost lock: the key, the step that locked it, and the step in which another transaction committed the key."""

    key: str
    lock: int
    commit: int


def find_lost_lock(trace: Trace) -> LostLock | None:
    """Return a lock whose key another transaction committed, although no request can have removed the lock."""
    rows = [row for row in trace.rows() if row[2].status == "ok"]
    for number, commit, outcome in rows:
        own = [step for _, step, _ in rows if step.txn == commit.txn and step.mode != UNDONE]
        # A commit may only check a key that its transaction has deleted.
        written = {step.keys for step in own if step.call in ("put", "insert")}
        written -= {step.keys for step in own if step.call == "delete"}
        for held in (lock for lock in outcome.held if lock.key in written and lock.txn != commit.txn):
            for other, step, locked in rows:
                if step.txn == held.txn and held.key in locked.locked and locked.ended < outcome.began:
                    return LostLock(held.key, other, number)
    return None
