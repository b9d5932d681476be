"""Reads the histories of other tools: EDN, JSON, Jepsen's text, and spreadsheets."""
