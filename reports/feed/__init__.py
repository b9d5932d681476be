"""What reports say about ``--change-feed``."""
