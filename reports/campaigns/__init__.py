"""What all commands with many runs show: the outcomes of trials, their findings, and output for CI."""
