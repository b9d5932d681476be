"""A service above the cluster, which the clients use by HTTP."""
