"""``quorumquake gate``: the runs and limits that a release must pass.

``file.py`` reads the gate file, and ``command.py`` makes a suite of it, whose verdict ``result.py`` stores. Its parts
are the runs of ``runs.py`` with the ``limits.py`` on their measures, ``lockstep.py`` for the table ``[lockstep]``, and
``harness/drill/in_gate.py`` for the table ``[drill]``.
"""
