"""What the workload ``table`` adds to a run: its checker, and the in-memory engine."""
