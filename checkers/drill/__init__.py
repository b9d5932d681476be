"""Computes from the history and the record of a drill what each failure has cost, with bounds for each figure.

``checkers/outages/`` finds the outages of single regions, and ``down.py`` combines them into the column ``down``.
``service.py`` counts failed and slow payments, ``money.py`` counts lost transfers and those in doubt, and ``steps.py``
says where the time went. ``checker.py`` builds the table from these figures, and reports no anomaly itself.
"""
