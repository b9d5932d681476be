"""Saves TiKV's records of the keys of anomalies."""
