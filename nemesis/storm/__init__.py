"""Many small ranges of keys, each with its own program of changes and faults."""
