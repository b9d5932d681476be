"""Runs on SQL databases and on HTTP services. ``harness.tested_system`` loads these modules by name."""
