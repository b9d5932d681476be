"""What reports say about the episodes of schema changes."""
