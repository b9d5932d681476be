"""The check of TiKV's change feed. Start reading at ``checker.py``.

It judges against the ledger in ``checkers/commits.py``, which the check of backups shares. Both kinds of programs of
``fuzz`` reach the same judge through adapters.
"""
