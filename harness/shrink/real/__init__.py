"""``quorumquake shrink`` for a run on a real TiKV, whose history never repeats."""
