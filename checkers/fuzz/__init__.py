"""Judges the programs of ``fuzz``: those of transactions here, and those of single requests in ``requests/``.

Start at ``judge`` in ``programs.py``. Both kinds of programs pass their subscriptions to ``checkers/feed/``.

In programs of client-go, calls overlap, and the library retries requests and resolves locks by itself. So these cases
are excused or avoided, and a bug can hide behind each:

- Any error, also the refusal of a ``repeat``. The record does not show the store's state at that moment.
- A call is slow, but returns. TiKV promises no latency.
- A stuck follower read, stale read, open scan or ``repeat``; two open transactions. They may wait for another store or
  program, or for each other.
- Write skew. Snapshot isolation allows it.
- ``read-committed``, and a batch get or scan at the ``highest`` timestamp, miss an acknowledged commit. They may pass
  its secondary locks.
- A pessimistic lock vanishes while a region changes; a lock of a transaction that does not commit admits others. The
  store may lose it. The prewrite must then notice.
- A conflict on a key that an optimistic transaction inserts and deletes. client-go only checks that key.
- The feed omits a rollback, or does not reach the last read. A rollback may have no record, and dead clients leave
  locks. If most subscriptions lag, the result is unknown.
- A subscription begins anew after an error. TiCDC does the same.
- ``repeat`` sends only requests that a store has accepted. A refused prewrite could commit what client-go has rightly
  reported as failed.
- No lock and prewrite are both repeated after an ``undone`` fair lock. TiKV would panic
  (docs/findings/late-lock-panic.md).
- A pipelined transaction has no subscription. TiCDC does not support that.
"""
