"""``quorumquake test-driver``: tests a driver against docs/clients.md#the-driver-protocol, and demands nothing more."""
