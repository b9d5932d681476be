"""The episodes of the workload ``schema``. They only act and record; ``checkers/schema/`` judges them.

- ``episode.py`` plays one episode: a new table, a few changes under load, and a last audit.
- ``draws.py`` draws the table and its changes, and ``changer.py`` carries the changes out.
- ``writer.py`` and ``auditor.py`` are the load. Each has a ``Session``, which records its statements.
- ``stage.py`` has what these share.
"""
