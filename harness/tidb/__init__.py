"""Runs on a cluster that has TiDB servers."""
