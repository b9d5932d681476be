"""``quorumquake shrink`` for a run on a real TiKV, whose history never repeats.

``search.py`` chooses the variants, and ``command.py`` runs them. An option of the original run reaches its repeats only
through the list in ``variants.py``, or as the ``switch`` of a check.
"""
