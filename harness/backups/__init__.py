"""``--backups``: lets TiKV back up, restore and ingest keys during a run, and records that for its checker.

Start at ``feature.py``, then read ``coordinator.py``. It drives the log backup (``log_task.py``), the backups and
restores (``restores.py``) and the ingests (``ingests.py``). This package only records; ``checkers.backups`` judges.

The clients record their commits through ``harness/commit_record/``. So other features must write below the workload's
prefix only through ``wrapped_store``, and ask each ``LimitsSafePoint`` before they collect garbage.
"""
