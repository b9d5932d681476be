"""Judges what a deep run adds to its workload: cold keys and long values."""
