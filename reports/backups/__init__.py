"""What reports say about ``--backups``."""
