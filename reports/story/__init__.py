"""The story of a finding: plain data from a run folder, which the report, the terminal and the bug report show."""
