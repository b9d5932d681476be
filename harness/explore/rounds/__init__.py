"""``quorumquake explore --cluster docker``: a search in rounds, each on a new cluster. Start at ``sort.py``."""
