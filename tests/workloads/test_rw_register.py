"""The rw-register workload finds what it promises to find."""

import pytest


@pytest.mark.long
def test_it_finds_lost_writes(catches):
    catches("rw-register", "minority-leader", "G-single", "G-single-realtime", time_limit=30)
