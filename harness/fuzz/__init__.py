"""``quorumquake fuzz``: draws small programs over the calls of client-go, judges them, and shrinks what fails.

A program is a short list of steps: calls of a few transactions, faults of their requests, and changes of regions.

``command.py`` starts a ``session.py``, which owns the cluster. ``search.py`` runs the batches that ``draw.py`` draws,
with ``faults.py`` beside them for ``--nemesis``. ``checkers/fuzz/`` judges them. ``triage.py`` confirms each failure at
once, and postpones its shrinking unless ``policy.py`` says that a shorter program could change the verdict.
``shrink.py`` shrinks repeatable failures; ``crashes.py`` and ``shortcuts.py`` shrink crashes and hangs.

``--requests`` shares all this. ``request_session.py``, ``request_search.py`` and ``requests/`` hold what differs, and
``lockstep.py`` runs each program on two builds (differential testing).
"""
