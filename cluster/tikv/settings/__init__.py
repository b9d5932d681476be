"""Reads, checks and computes settings of TiKV and PD. ``setup`` combines them for a new cluster."""
