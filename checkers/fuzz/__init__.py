"""Judges the programs of ``fuzz``: those of transactions here, and those of single requests in ``requests/``.

Start at ``judge`` in ``programs.py``. Both kinds of programs pass their subscriptions to ``checkers/feed/``.
"""
