"""The keys and queries of the workload ``table``."""
