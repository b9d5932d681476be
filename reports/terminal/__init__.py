"""Safe output and progress on a terminal. ``reports/document/`` prints the result of a command."""
