"""The audit of the workload ``payments``: which transfers have left their evidence."""
