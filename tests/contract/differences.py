"""All known differences between the simulated client, tikv-client, client-go and SQL.

The simulation follows client-go, the client of TiDB. All of these errors are definite, so no verdict depends on them. A
test looks up what its client does by name, so it fails too when a difference disappears.
"""

from typing import Any, Final

from quorumquake.cluster.api.errors import Aborted, LockTimeout, WriteConflict

DIFFERENCES: Final[dict[str, dict[str, Any]]] = {
    # tikv-client does not retry the lock at a newer timestamp.
    "after waiting for a lock whose owner commits": {
        "sim": b"1",
        "tikv-client": WriteConflict,
        "client-go": b"1",
        "sql": b"1",
    },
    # tikv-client waits for 1.5 s, client-go until the time limit. The simulated client aborts at once, which avoids
    # a deadlock.
    "an optimistic write meets a live lock": {
        "sim": WriteConflict,
        "tikv-client": LockTimeout,
        "client-go": LockTimeout,
        "sql": LockTimeout,
    },
    # The errors of the real clients do not reveal that the caller made a mistake.
    "a call after the end": {"sim": RuntimeError, "tikv-client": Aborted, "client-go": Aborted, "sql": Aborted},
    # tikv-client's scan includes the transaction's own puts and deletes, but not its inserts.
    "a scan sees the transaction's own inserts": {"sim": True, "tikv-client": False, "client-go": True, "sql": True},
    # tikv-client has no such method.
    "scans can go in reverse": {"sim": True, "tikv-client": False, "client-go": True, "sql": True},
    # client-go refuses to write an empty value, and reads one that another client has written as an absent key.
    "an empty value can be written": {"sim": True, "tikv-client": True, "client-go": False, "sql": True},
    # tikv-client resolves a lock only after its TTL, even if the transaction has committed. Until then, reads fail. The
    # value is the longest such time in seconds.
    "committed locks of a dead client block reads for": {"sim": 0, "tikv-client": 10, "client-go": 0},
    # tikv-client does not reveal it.
    "start_ts is known": {"sim": True, "tikv-client": False, "client-go": True, "sql": False},
    # SQL has none. At read committed, each statement sees the newest commits.
    "reads and commits have timestamps": {"sim": True, "tikv-client": True, "client-go": True, "sql": False},
    # SQL sends each write at once.
    "optimistic writes wait for the commit": {"sim": True, "tikv-client": True, "client-go": True, "sql": False},
}


def expected(name: str, kind: str) -> Any:
    """Return what a client of this kind does."""
    return DIFFERENCES[name][kind]
