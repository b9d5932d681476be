"""The entries of the files that capabilities keep, which clusters, faults, checkers and reports share."""
