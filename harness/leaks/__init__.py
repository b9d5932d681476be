"""``--leaks``: records what the stores use, and what they still hold when they are idle."""
