"""Judges a client library behind a driver, and decides whether it or TiKV is to blame for an anomaly."""
