"""``--leaks``: records what the stores use, and what they still hold when they are idle.

``checkers.leaks`` judges the record; docs/checks.md is the manual. A *holding* is a resource that an idle store must
release. A new one needs a row in ``harness/records/leaks.py``, and its gauge and timer in ``cluster/tikv/leaks.py``.
"""
