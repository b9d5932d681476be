"""Records the commits of the clients as bytes, for the checkers of the change feed and of backups."""
