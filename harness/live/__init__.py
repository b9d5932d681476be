"""The live page of a run: the feature that writes its snapshots, and the server that shows them."""
