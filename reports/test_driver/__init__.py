"""The result of ``test-driver``, and how it is shown."""
