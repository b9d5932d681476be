"""Turns a TiUP topology or a TidbCluster manifest into the options of a cluster in Docker."""
