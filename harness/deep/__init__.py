"""``--deep`` and ``--value-size``: long values, and garbage collection during the run.

Start at ``feature.py``. ``safe_point.py`` keeps garbage collection below all operations, ``padding.py`` makes the
values
long, and ``cold_keys.py`` and ``lone_key.py`` test old data beside the workload.
"""
