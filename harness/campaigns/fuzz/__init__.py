"""``quorumquake fuzz``: draws small programs over the calls of client-go, judges them, and shrinks what fails."""
