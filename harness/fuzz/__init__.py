"""``quorumquake fuzz``: draws small programs over the calls of client-go, judges them, and shrinks what fails.

A program is a short list of steps: calls of a few transactions, faults of their requests, and changes of regions.
"""
