"""The rules of Raft and Percolator, checked on the messages between stores. Start at ``checker.py``.

This package judges no history, but the relay's record of messages, once for the whole run. It derives each region's
committed log (``committed.py``), then the entries that were applied (``applied.py``), and replays these on the locks of
each key (``replay.py``). ``borders.py`` carries what the rules need from one part of a long record to the next.

A new rule needs a line in ``catalogue.py``, and a case in ``tests/support/rule_cases.py``. If it argues that some
message was never sent, it must ask ``is_whole``. docs/checks.md is the manual.
"""
