"""Checks histories and stored runs. Nothing here starts or needs a cluster."""
