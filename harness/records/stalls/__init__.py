"""The records of the check for stalls: the probes, the result of ``settle``, and the bound for a stall."""
