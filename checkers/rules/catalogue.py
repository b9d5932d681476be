"""The name and the sentence of each rule. docs/checks.md has them for users.

The sources are the Raft paper, the invariants of ``DistributedTransaction``, ``CollapseRollbacks`` and ``RaftMerge`` in
pingcap/tla-plus, and functions of TiKV at commit 8e964719:

- ``one-leader``: paper, 5.2
- ``one-vote``: paper, 5.2
- ``logs-match``: paper, 5.3
- ``leader-complete``: paper, 5.4
- ``ack-survives``: paper, figure 2; TLA+ ``LogInvariant``
- ``read-index``: paper, 8
- ``read-index-term``: paper, 8; ``Peer::step``
- ``epochs-grow``: ``check_region_epoch``
- ``leader-elected``: paper, 5.2 and 6; ``apply_conf_change``
- ``merge-catches-up``: TLA+ ``MergeLogInvariant``; ``pre_propose_prepare_merge``
- ``one-lock``: TLA+ ``LockConsistency``
- ``one-commit-ts``: TLA+ ``CommittedConsistency``
- ``primary-decides``: TLA+ ``RollbackConsistency``
- ``rollback-blocks``: TLA+ ``UniqueLockOrWrite``; ``check_for_newer_version``
- ``commit-stays``: ``make_rollback``
- ``rollback-protected``: ``rollback_lock``
- ``min-commit-ts``: ``actions::commit``
- ``commit-above-reads``: ``async_commit_timestamps``
- ``commit-above-election``: ``require_updating_max_ts``; ``check_max_ts_synced``
- ``safe-ts``: ``Resolver::resolve``; ``merge_safe_ts``

The rules of transactions judge only applied entries, and leave out what TiKV allows or no message shows:

- all: records that TiKV may have removed: those at or below the safe point, and unprotected rollbacks
- ``one-lock``: shared locks, and pessimistic locks that stay in the leader's memory
- ``rollback-blocks``: pessimistic transactions
- ``commit-above-reads``: stale reads, reads at the highest timestamp, scans of another epoch of the region, and reads
  that ended after the prewrite was sent
- ``commit-above-election``: a leader that succeeds itself or a term without a leader, and merges
- ``safe-ts``: pipelined transactions, commits that only lock or whose lock is not in the record, and whether a merge's
  source kept the safe timestamps that its target announced before the merge
"""

from typing import Final

OF_RAFT: Final = frozendict({
    "one-leader": "A region has at most one leader in a term.",
    "one-vote": "A peer votes for at most one candidate in a term.",
    "logs-match": "Entries with the same index and term have the same content and the same predecessor.",
    "leader-complete": "A leader has every entry that was committed in an earlier term.",
    "ack-survives": "A peer keeps the entries that it has acknowledged.",
    "read-index": "A read index covers every entry that was known as committed before the follower asked.",
    "read-index-term": "A leader gives a read index only after it has committed an entry of its own term.",
})
OF_REGIONS: Final = frozendict({
    "epochs-grow": "The epoch of a region never falls along its log.",
    "leader-elected": "A leader has the votes of a quorum of a configuration that it could have had.",
    "merge-catches-up": "A merge begins only if it can give every replica of the source the entries that it needs.",
})
OF_TRANSACTIONS: Final = frozendict({
    "one-lock": "A lock never replaces the lock of another transaction.",
    "one-commit-ts": "All keys of a transaction commit at one timestamp.",
    "primary-decides": "No key of a transaction commits if its primary key is rolled back.",
    "rollback-blocks": "A transaction does not prewrite a key that has its rollback record.",
    "commit-stays": "A commit record keeps its type and its start_ts.",
    "rollback-protected": "A rollback that removes a primary lock is protected.",
    "min-commit-ts": "A key does not commit below the min_commit_ts of its lock.",
    "commit-above-reads": "An async or one-phase commit lies above every read of its key that preceded the prewrite.",
    "commit-above-election": "An async or one-phase commit lies above every read before its leader's election.",
    "safe-ts": "No put or delete commits at or below a safe timestamp that a leader announced for an earlier index.",
})
RULES: Final = OF_RAFT | OF_REGIONS | OF_TRANSACTIONS
