"""What the faults of a lab have cost, in the words of the drill: on its page, on the terminal and in the report."""
