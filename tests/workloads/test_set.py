"""The set workload finds what it promises to find."""

import pytest


@pytest.mark.long
def test_it_finds_lost_writes(catches):
    catches("set", "minority-leader", "lost", time_limit=30)
