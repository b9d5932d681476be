"""The append workload finds what it promises to find."""

import pytest


@pytest.mark.long
def test_it_finds_lost_updates(catches):
    catches("append", "skip-write-conflict", "lost-update", "incompatible-order", time_limit=5)


@pytest.mark.long
def test_write_skew_is_no_anomaly(judged):
    results, _ = judged(workload="append", nemesis="none", seed=1, time_limit=10)
    assert results.valid is True
    assert results.models["serializable"] is False
    assert results.anomalies() == []
