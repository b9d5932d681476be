"""The programs of a storm, and how each ended."""
