"""``quorumquake shrink``: looks for a smaller run with the same finding."""
