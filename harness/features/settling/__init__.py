"""The last step of a run with ``raft`` or ``churn``: regions and locks must come to rest."""
