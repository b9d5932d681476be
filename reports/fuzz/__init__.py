"""The result of ``fuzz``, and how it is shown."""
