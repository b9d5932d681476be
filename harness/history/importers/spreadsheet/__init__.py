"""Reads spreadsheets with a row for each operation, as people and programs save them. ``reader`` is the entry."""
