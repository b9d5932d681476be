"""What reports say about the stores' resources and leaks."""
