"""Judges how the commands of the user's own program ended."""
