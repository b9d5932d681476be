"""The result of ``selftest``, and how it is shown."""
