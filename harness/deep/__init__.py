"""``--deep`` and ``--value-size``: long values, and garbage collection during the run."""
