"""Computes from the history and the record of a drill what each failure has cost."""
