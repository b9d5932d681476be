"""The programs of ``fuzz``, and the answers to their steps."""
