"""``quorumquake isolation``: what each isolation level of an SQL database allows."""
