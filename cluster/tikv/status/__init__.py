"""Reads what a store reports on its status port: its metrics, and the state of its replicas."""
