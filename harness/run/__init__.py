"""One run, from its options to its exit code. Start reading at ``run.py``."""
