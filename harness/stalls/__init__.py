"""Probes whether the cluster serves, and ends a run by waiting for its regions and locks to come to rest."""
