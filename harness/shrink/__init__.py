"""``quorumquake shrink``: looks for a smaller run with the same finding.

Three shrinkers stay apart, because their failures differ. ``simulated.py`` shrinks runs that repeat exactly, ``real/``
shrinks runs that fail only sometimes, and ``harness/fuzz/shrink.py`` shrinks programs whose failures are repeatable.
"""
