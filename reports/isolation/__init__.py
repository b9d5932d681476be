"""The result of ``isolation``, and how it is shown."""
