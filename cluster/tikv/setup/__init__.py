"""Describes a cluster that the harness creates: its nodes, images and labels, and the configuration of each server."""
