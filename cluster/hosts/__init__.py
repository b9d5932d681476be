"""Servers on real nodes: how to reach a node, and the faults that then work for any server. It does not know TiKV."""
