"""PD and TiKV in one process, on virtual time, from one seed. Start at ``cluster.py``.

This simulation is correct; the planted bugs in ``bugs/`` replace some of its functions during a run. One seed must give
one history. So code here takes the time from its event loop and random numbers from named streams. It computes with
integers, and never depends on the order of a set.

These parts are not modelled:

- Transactions: the queue of lock waiters, pipelined and in-memory pessimistic locks, heartbeats of large commits,
  raising the ``min_commit_ts`` of a two-phase commit, reads at the highest timestamp, the raw API, the coprocessor.
- Raft and PD: membership changes, learners, hibernation, PD's own scheduling, DR Auto-Sync, and the new lease that etcd
  grants PD's old leader after an election.
- The change feed: memory quotas, the queue of scans, and the cache of old values. The resolved timestamp comes from the
  stored locks, where TiKV tracks a copy of them.
- Storage: RocksDB, the Raft engine, corruption, and faults of disks other than slow syncs.
- Network: duplicated messages, and bandwidth.

The simulation is stricter where TiKV leaves a small gap that no test is about, or where the strict rule is simpler:

- A member that started less than an election timeout ago does not vote, because it does not know whose lease it
  supported before. raft-rs forgets the leader on a restart.
- A follower replies to its leader only when its term and vote are on disk.
- After a leader has tried to transfer its leadership, it uses no lease for the rest of its term.
- A leader without a quorum does not step down while its lease is valid.
- Rollback records are never collapsed, so a late prewrite always finds the record that stops it.
- A prewrite searches for the transaction's own record first, so that a repeated prewrite gets the same answer.
- Pessimistic locks are replicated before they are confirmed, so a prewrite never has to restore one.
- A split or a merge flushes both regions at once.
- A snapshot names all regions that have merged into its region, and their replicas are removed with it, as in the new
  raftstore (v2). In the old one, the replicas learn this from others. So a single leader may roll a merge back, where
  the old raftstore asks a majority.
- A transaction that checks the absence of a key without writing it always commits in two phases.
- A stale read ignores locks. TiKV's clients may meet one, and then ask the leader.
- Resolved timestamps for stale reads begin when a replica could not serve one, and again after each change of the
  leader. A split or a merge makes the earlier ones invalid.
- An optimistic transaction aborts at the lock of a younger transaction, as in client-go, and at any pessimistic lock.
  So two transactions never wait for each other until a TTL expires.
"""
