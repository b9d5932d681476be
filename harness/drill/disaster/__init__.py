"""A disaster: the only failure of its run, with its prelude and its recovery.

Start at ``course.py``. ``prelude.py`` leads up to the disaster, and ``forced.py`` or ``restore.py`` recovers the
cluster. ``checkers/drill/disaster/promise.py`` decides what may be lost. The faults of a disaster have no journal,
because they end with the cluster. docs/disasters.md describes each disaster.
"""
