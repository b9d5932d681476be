"""The checker ``schema``, which judges the record of the episodes.

``episodes.py`` sorts the record into transactions and changes, and ``ledger.py`` says which versions each may see.
``transactions.py`` judges the reads and writes, ``changes.py`` the schema and the jobs, and ``checker.py`` adds it up.
"""
