"""The checker of ``--backups``, which reads ``backups.jsonl``.

Start at ``checker.py``. ``versions.py`` derives the expected data from the ledger in ``checkers/commits.py``, which the
change feed shares. ``log.py`` judges the log backup, and ``copies.py`` the backups, restores and ingests.
"""
