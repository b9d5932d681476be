"""The result of ``shrink`` for a real run, and how it is shown."""
