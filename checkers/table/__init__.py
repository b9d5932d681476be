"""Judges the answers of the coprocessor in the workload ``table``."""
