"""The command ``drill``: its repeats, its limits, its table in a gate file, and the comparison of two drills."""
