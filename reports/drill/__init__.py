"""What people see of a drill: its table on the terminal and on pages, and two drills compared."""
