"""``quorumquake gate``: the runs and limits that a release must pass.

``file.py`` reads the gate file, ``command.py`` plans a fixed list of runs from it, and ``runner.py`` carries them out.
``limits.py`` judges their measures, and ``result.py`` stores the verdict. ``lockstep.py`` handles the table
``[lockstep]``, and ``harness/drill/in_gate.py`` the table ``[drill]``.
"""
