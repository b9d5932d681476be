"""``quorumquake explore --cluster docker``: a search in rounds, each of them a deep run on a new cluster."""
