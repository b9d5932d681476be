"""Decides from the record of the probes whether a healthy majority stopped serving, and whether replicas differ."""
