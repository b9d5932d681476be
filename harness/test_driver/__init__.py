"""``quorumquake test-driver``: tests a driver against docs/driver-protocol.md, and demands nothing more."""
