"""Decides from the record of the probes whether a healthy majority stopped serving, and whether replicas differ.

Start at ``checker.py``. ``sweeps.py`` follows each failure over time, and ``promise.py`` decides whether a fault
excuses it. ``settling.py`` judges the operation ``settle``. Stored results name the two checkers ``progress`` and
``settling``; ``harness.stalls`` explains all these words.
"""
