"""Pure functions of a history: what holds, what is broken, and why.

Start reading at ``kinds.py`` and ``graph/``. A checker never sees a cluster. ``anomalies.py`` has a row for each
anomaly; its ``failing_option`` tells by the name whether a finding is advisory. ``feed/`` and ``backups/`` judge
against one ledger, ``commits.py``. ``bank/`` has its own checkers of timestamps and readbacks, because its numbered
versions can order commits whose timestamp is unknown.
"""
