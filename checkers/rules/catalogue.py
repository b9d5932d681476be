"""The name and the sentence of each rule. docs/reference/rules.md adds their sources and exceptions."""

from typing import Final

OF_RAFT: Final = {
    "one-leader": "A region has at most one leader in a term.",
    "one-vote": "A peer votes for at most one candidate in a term.",
    "logs-match": "Entries with the same index and term have the same content and the same predecessor.",
    "leader-complete": "A leader has every entry that was committed in an earlier term.",
    "ack-survives": "A peer keeps the entries that it has acknowledged.",
    "read-index": "A read index covers every entry that was known as committed before the follower asked.",
    "read-index-term": "A leader gives a read index only after it has committed an entry of its own term.",
}
OF_REGIONS: Final = {
    "epochs-grow": "The epoch of a region never falls along its log.",
    "leader-elected": "A leader has the votes of a quorum of a configuration that it could have had.",
    "merge-catches-up": "A merge begins only if it can give every replica of the source the entries that it needs.",
}
OF_TRANSACTIONS: Final = {
    "one-lock": "A lock never replaces the lock of another transaction.",
    "one-commit-ts": "All keys of a transaction commit at one timestamp.",
    "primary-decides": "No key of a transaction commits if its primary key is rolled back.",
    "rollback-blocks": "A transaction does not prewrite a key that has its rollback record.",
    "commit-stays": "A commit record keeps its type and its start_ts.",
    "rollback-protected": "A rollback that removes a primary lock is protected.",
    "min-commit-ts": "A key does not commit below the min_commit_ts of its lock.",
    "commit-above-reads": "An async or one-phase commit lies above every read of its key that preceded the prewrite.",
    "safe-ts": "No put or delete commits at or below a safe timestamp that a leader announced for an earlier index.",
}
RULES: Final = OF_RAFT | OF_REGIONS | OF_TRANSACTIONS
