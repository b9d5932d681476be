"""Skews the clocks of single server processes."""
