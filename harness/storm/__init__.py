"""Runs the programs of the workload ``storm`` beside its load."""
