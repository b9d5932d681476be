"""TiDB on top of a TiKV: how its servers start, and what the harness asks of them."""
