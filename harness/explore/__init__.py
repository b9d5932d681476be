"""``quorumquake explore``: searches for bugs with drawn runs, simulated or in rounds on real servers."""
