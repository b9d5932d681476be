"""Judges what only TiDB shows."""
