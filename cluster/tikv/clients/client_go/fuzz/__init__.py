"""Carries out the programs of ``quorumquake fuzz`` in Go processes, and writes findings as standalone Go programs."""
