"""A disaster: the only failure of its run, with what comes before it and the recovery after it."""
