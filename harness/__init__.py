"""The harness: what carries out a run and checks a history. ARCHITECTURE.md describes its folders.

``feature.py`` is the interface of features. ``recorded_check.py`` is the interface of a feature that records during
the run, and judges only that record afterwards. ``tested_system.py`` is the interface of the system that a run tests.
On Kubernetes, a Job carries out the run with ``in_job.py``.
"""
