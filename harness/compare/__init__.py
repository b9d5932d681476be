"""``quorumquake compare``: what differs between the runs of two releases.

``command.py`` reads the runs, ``conditions.py`` notes where their options differ, and ``lockstep.py`` adds the searches
of ``fuzz --against``. ``reports/compare/differences.py`` decides the verdict. ``harness/drill/compare.py`` compares
two drills.
"""
