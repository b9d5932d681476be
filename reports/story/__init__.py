"""The story of a finding: plain data from a run folder, which the report, the terminal and the bug report show.

A story explains an anomaly by the trace of requests, the MVCC records and the logs. It never changes a verdict.
``model.py`` has its fields, and ``reports/run/story.py`` fills them. To explain a new kind of bug, add a function that
yields a ``Clue``, as in ``clues.py``. Its inference must not contradict the facts in ``record.py``.
"""
