"""Records the messages between the stores, and has them checked against TiKV's own rules."""
