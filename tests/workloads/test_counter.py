"""The counter workload finds what it promises to find."""

import pytest


@pytest.mark.long
def test_it_finds_lost_increments(catches):
    catches("counter", "skip-write-conflict", "out-of-bounds", time_limit=5)
