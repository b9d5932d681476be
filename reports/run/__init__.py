"""The report on one run or history: its page, its screens and its JSON. Start at ``html.py``."""
