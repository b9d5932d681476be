"""Clients of a real TiKV cluster. Each module implements ``cluster.api.Store`` with another client library."""
