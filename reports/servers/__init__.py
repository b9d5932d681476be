"""Reads what the servers did for a report: their logs and their leaders."""
