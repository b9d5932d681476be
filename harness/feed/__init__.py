"""``--change-feed``: follows the change feed of the keys of a run, and records it for its checker.

Start at ``feature.py``, then read ``subscriber.py``; ``follower.py`` keeps each range subscribed. This package only
records; ``checkers.feed`` judges.

The clients record their commits through ``harness/commit_record/``. So other features must write below the workload's
prefix only through ``wrapped_store``, and ask each ``LimitsSafePoint`` before they collect garbage.
"""
