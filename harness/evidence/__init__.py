"""Saves TiKV's MVCC records of the keys of anomalies. This evidence never changes a verdict.

Start at ``feature.py``. ``keys.py`` chooses the keys. ``EarlyCheck`` detects an anomaly during the run, so that the
feature can stop garbage collection before it removes the records.
"""
