"""Finds the lines of a diff in a server that was built with the coverage counters of LLVM."""
