"""Reads spreadsheets with a row for each operation, as people and programs save them. ``reader`` is the entry.

A function that cannot read a table raises a ``TableError``; ``reader`` turns it into a ``UsageError``.
"""
