"""The timestamp workload finds what it promises to find."""

import pytest


@pytest.mark.long
def test_it_finds_decreasing_timestamps(catches):
    catches("tso", "tso-fallback", "out-of-order", time_limit=30)
