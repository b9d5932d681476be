"""Servers in the pods of Kubernetes. Only this package knows its API."""
