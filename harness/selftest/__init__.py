"""The commands that test the harness itself: ``selftest`` for missed bugs, and ``soak`` for false alarms."""
