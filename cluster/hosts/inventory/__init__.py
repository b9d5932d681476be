"""The inventory: the nodes in a hosts file. They belong to the user, so each fault has a lease and undoes itself."""
