"""The result of ``gate``."""
