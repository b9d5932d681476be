"""Judges what idle stores still hold."""
