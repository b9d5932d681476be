"""``quorumquake explore`` on the simulated cluster: many runs in memory, steered by the states that they reach."""
