"""``quorumquake test-driver``: tests a driver against docs/reference/driver-protocol.md, and demands nothing more."""
