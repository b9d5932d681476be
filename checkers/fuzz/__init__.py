"""Judges the programs of ``fuzz``: those of transactions here, and those of single requests in ``requests/``."""
