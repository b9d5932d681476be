"""The timeline that readers of a report explore: its data, and the scripts that show it."""
