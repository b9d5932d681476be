"""What reports say about the workload ``table``."""
