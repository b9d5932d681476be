"""Judges a disaster by what TiKV promised at that moment, and measures what the disaster has cost.

``promise.py`` decides what may be lost, ``books.py`` compares the transfers with that promise, and ``checker.py``
reports the anomalies. ``aftermath.py`` adds the losses and the runbook to the row of the disaster.
"""
