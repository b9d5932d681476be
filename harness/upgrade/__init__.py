"""``--upgrade-to``: a rolling upgrade during the main phase.

``feature.py`` plans and judges the upgrade, and ``steps.py`` runs its steps between the faults.
``checkers/run/upgrade.py`` measures what each step cost the clients.
"""
