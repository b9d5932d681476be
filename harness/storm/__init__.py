"""Runs the programs of the workload ``storm`` beside its load; docs/checks.md#storms is the manual.

A storm is a workload, the feature in ``feature.py``, and one long operation of the nemesis. ``nemesis/storm/`` draws
and
runs the programs; a new plot is one line in its ``draw.py``. A range that does not heal after a program is *parked*.
The storm only suspects such a range, and leaves the verdict to the check for stalls.

The steps of a storm and of ``churn`` are the same orders of ``PdApi``. Each waits for them in its own way, because only
a storm may stop PD's own changes.
"""
