"""What reports say about the epochs of a long run."""
