"""The rules of Raft and Percolator, checked on the messages between stores. Start at ``checker.py``."""
