"""What reports say about stalls, and about the probes that detect them."""
