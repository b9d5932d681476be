"""Judges what a long run reads of its closed epochs."""
