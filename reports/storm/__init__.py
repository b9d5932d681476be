"""What reports say about a storm."""
