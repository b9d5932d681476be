"""Judges a disaster by what TiKV promised at its moment, and measures what it has cost."""
