"""``quorumquake compare``: what differs between the runs of two releases."""
