"""The result of ``guarantees``, and how it is shown."""
