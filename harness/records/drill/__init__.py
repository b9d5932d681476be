"""What a drill records, and the table that its checker computes."""
