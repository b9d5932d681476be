"""``quorumquake gate``: the runs and limits that a release must pass."""
