"""``quorumquake past-bugs``: the scenarios of bugs that TiKV once had."""
