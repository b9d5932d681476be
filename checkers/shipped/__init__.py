"""The findings that ship with quorumquake, and the proofs by which it recognises them in a run or a program."""
