"""Checks what a store with timestamps promises: snapshots, scans, long values, old versions and old epochs."""
