"""What reports say about a rolling upgrade."""
