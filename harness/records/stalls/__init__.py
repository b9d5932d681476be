"""What the probes and the operation ``settle`` record, and the time within which a cluster must serve."""
