"""Rare states of the simulated cluster. It counts them, so that a search can prefer the runs that reach new ones.

``SimNetwork.reached`` has the counts. To add a state, add it here, and count it where the cluster reaches it.
"""

from typing import Final

STATES: Final[dict[str, str]] = {}  # what each name means


def _state(name: str, meaning: str) -> str:
    STATES[name] = meaning
    return name


LEADER_LOST_WRITE: Final = _state("leader-lost-write", "a leader changes while it replicates a write")
LEADER_DEPOSED: Final = _state("leader-deposed", "a leader learns that another one was elected")
TWO_LEADERS: Final = _state("two-leaders", "a leader is elected while another one is cut off and does not know it")
READ_BETWEEN_LEADERS: Final = _state("read-between-leaders", "one of two such leaders is asked to serve a read")
LEASE_EXPIRED: Final = _state("lease-expired", "a leader without a lease must confirm a read")
LOG_REPLACED: Final = _state("log-replaced", "a follower replaces entries that were not committed")
SNAPSHOT_LOADED: Final = _state("snapshot-loaded", "a replica loads a snapshot")
READ_BESIDE_SPLIT: Final = _state("read-beside-split", "a region splits or merges while it serves a read")
WRITE_BESIDE_SPLIT: Final = _state("write-beside-split", "a region splits or merges while it replicates a write")
MERGE_ROLLED_BACK: Final = _state("merge-rolled-back", "a merge is rolled back")
LOCK_COMMITTED: Final = _state("lock-committed", "another client commits a lock that was left behind")
LOCK_ROLLED_BACK: Final = _state("lock-rolled-back", "another client rolls a lock back")
ASYNC_FINISHED: Final = _state("async-finished", "another client finishes an async commit")
ASYNC_GIVEN_UP: Final = _state("async-given-up", "an async or one-phase commit goes on in two phases")
ABORTED_BY_OTHER: Final = _state("aborted-by-other", "another client rolls a transaction back just before its commit")
LATE_PREWRITE: Final = _state("late-prewrite", "a prewrite comes after the rollback")
COMMIT_REPEATED: Final = _state("commit-repeated", "a commit succeeds when it is repeated after an unknown outcome")
UNKNOWN_OUTCOME: Final = _state("unknown-outcome", "a client does not learn the outcome of its commit")
NO_READ_INDEX: Final = _state("no-read-index", "a follower gets no read index from its leader")
NO_TIMESTAMP: Final = _state("no-timestamp", "PD changes its leader during a request for a timestamp")
