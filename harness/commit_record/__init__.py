"""Records the commits of the clients as bytes, for the checkers of the change feed and of backups.

Start reading at ``feature.py``. Both checkers judge against one ledger, ``checkers/commits.py``, which must have every
commit. So other features write below the workload's prefix only through ``wrapped_store``, and ask
each ``LimitsSafePoint`` before they collect garbage.
"""
