"""Judges programs of single requests: one build by TiKV's promises, and two builds by their differences.

Start at ``judge.py``. ``history.py`` derives what has committed, and ``state.py`` the locks before each request. Both
use only the store's own answers, and never ``cluster/request_model/``. ``differences.py`` compares two builds.

A bug can hide behind each case below. Functions and files are TiKV's. The package above lists the cases of client-go.

The judge excuses these answers:

- The repeat of a committed prewrite fails at a key that it only checks. That key has no commit record for
  ``check_committed_record_on_err`` to find.
- A record below the safe point is missing. The garbage collection may remove it.
- A rollback record is missing, unless it has decided its transaction. ``collapse_prev_rollback`` removes unprotected
  ones.
- The feed omits the rollback of a secondary key that has a record at the start_ts. ``rollback_lock`` then writes
  nothing: a known bug (docs/findings/stuck-resolved-ts.md).
- The resolved timestamp stays at a transaction that may have such a key, unless ``wait`` is ``unforgiving``. The same
  bug.
- The resolved timestamp stays at a prewritten put or delete outside the subscription's range. Before v8.3, a region has
  one resolved timestamp.
- The feed repeats a row, or omits or passes a transaction with a ``txn_source``. A heartbeat rewrites its lock, and
  releases filter different sources.
- With ``pipelined-locks`` or ``memory-locks``, a pessimistic lock vanishes when its region changes, or a scan misses
  it. The store has answered before it wrote the lock.
- With ``memory-locks``, a repeated lock has the fields of the first. A known bug (docs/findings/hidden-lock.md).
- A lock request that may wait gets any conflict, or names a lock that has gone. The store wakes it by a conflict, at a
  time that no answer shows.
- A lock has a higher lifetime or ``min_commit_ts`` than its requests gave. Readers and ``max_ts`` raise them.
- The first prewrite of an index ignores newer commits and rollbacks. ``SKIP_PESSIMISTIC_CHECK`` relies on the lock of
  the row.
- A ``Fast`` assertion is not checked in a pessimistic or large transaction; none is in a flush. ``check_assertion``
  then may not have loaded the record, and a repeated flush skips it.
- A long value stays without a lock or commit. A later flush, or a rollback without a record, does not delete it.
- ``read-committed`` misses a commit whose lock the key still has. That level ignores locks.
- A get at the ``highest`` timestamp misses a commit that no client has seen. It may pass a primary lock.
- ``records`` with ``by-start`` lacks the records newer than that transaction's. ``MvccByStartTs`` reads on with a
  cursor that moves only forward.
- The text of an error, and a kind of error that our copy of the protocol lacks. Releases differ.

These cases are retried or not judged:

- A request is sent again for 10 s after ``ServerIsBusy``, ``MaxTimestampNotSynced`` or an error about a flashback's
  phase. The store has changed nothing.
- Splits, merges, settings and the set-up are retried for 30 s. PD learns of changes late.
- A program is dropped if PD's time overtakes it, or its region changes unasked. Its timestamps no longer decide its
  answers.
- A program is not judged if a subscription ends unasked. The store may end each one. A cancelled first scan ends all of
  its region.
- A program is not judged if its shared locks hide each other's status. A known bug
  (docs/findings/shared-lock-hides-commit.md) keeps its outcomes unknown.
- A stalled feed or a hang counts only if it repeats. A slow machine looks the same.

The clients follow client-go and TiDB, so they avoid these sequences:

- An index is written without its row, or without that row's lock. Only that lock guards it.
- A pessimistic async commit expires before its ``max_commit_ts``. The prewrite of its index could follow its rollback.
- The retry of a prewrite, or of the primary key's commit, has other keys. The late first attempt could tear the commit.
- A client rolls back what may have committed. The protocol forbids it.
- A request arrives late after a split, a merge, a restart or a change of leader. ``txn_status_cache.rs`` disclaims it,
  or its epoch is refused.
- A request arrives after the garbage collection of its time. Its records may be gone.
- The feed runs beside a pipelined transaction or a flashback. TiCDC does not support that.
- A flashback passes a transaction that has committed in part. TiDB waits for the resolved timestamp.

Drawn programs also avoid these known bugs:

- A flashback over a pessimistic lock in memory (docs/findings/stuck-flashback.md); before v7.6, any ``flashback`` with
  ``memory-locks``. The flag ``unforgiving`` allows it in a file.
- ``collect`` or ``flashback`` ends two holders of a shared lock at once (docs/findings/shared-lock-panic.md). The flag
  ``unforgiving`` allows it in a file.
- A subscription while a pessimistic transaction may hold the index (tikv#19291). The flag ``unforgiving`` allows it in
  a file.
- The prewrite of an index after a resolver has asked for it (docs/findings/overdue-index.md). The flag ``overdue``
  allows it in a file.
- A reverse scan with ``check-ts`` after ``versions`` (docs/findings/reverse-scan-check.md). A file needs no flag for
  it.
- A plain lock after a fair one (docs/findings/late-lock-panic.md).
- A shared lock that returns values (docs/findings/repeated-shared-lock.md); ``records`` of a key with a shared lock.
- A second lock on a key while the feed pauses (docs/findings/feed-stale-old-value.md).
- The feed on a release with one of its fixed panics (docs/findings/fixed-upstream.md), and ``wait`` on one with
  tikv#16620.
- An async commit with a key that is only checked (docs/findings/unlisted-check.md).
- A one-phase commit that is retried in two regions (docs/findings/wrong-commit-ts.md).
"""
