"""The audit of the workload ``payments``: which transfers have left their evidence.

Each transfer writes an entry of evidence for its debit and one for its credit. ``audit.py`` matches the entries that
the final reads found with the transfers of the history, and ``checker.py`` reports the anomalies.
"""
