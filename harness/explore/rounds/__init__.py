"""``quorumquake explore --cluster docker``: a search in rounds, each on a new cluster.

Start at ``sort.py``. A sort is a type of round: it decides what a round draws, how it runs, and how its findings
repeat. Each sort is one module, in ``sorts/`` or in the folder of its capability, with one entry in ``catalogue.py``.

- ``source.py`` asks ``draw.py`` for each round, and ``one_round.py`` carries it out. A recipe records its sort.
- ``turns.py`` chooses among the sorts, and ``length.py`` fits a round into the remaining time.
- ``choices.py`` has the tables of drawn options. To draw a new option, add a line there.
- ``states.py`` observes a round, and ``guide.py`` estimates which recipes reach new states.
- With ``--diff``, ``aiming.py`` lets a sort draw several recipes, and keeps the best fit for ``components.py``. So only
  the sort knows which options go together. ``cluster/coverage/`` reads the counters of the changed lines.
"""
