"""Judges a storm of splits, merges and moves."""
