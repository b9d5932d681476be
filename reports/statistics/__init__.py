"""A run in numbers."""
