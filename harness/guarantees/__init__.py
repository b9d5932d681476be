"""``quorumquake guarantees``: which guarantees of a payment system hold."""
