"""Nodes that a hosts file lists. They belong to the user, so each fault has a lease and undoes itself."""
