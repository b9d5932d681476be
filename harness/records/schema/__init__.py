"""The record of the workload ``schema``: its entries, and the parts of a table."""
