"""The register workload finds what it promises to find."""

import pytest


@pytest.mark.long
def test_it_finds_two_successful_compare_and_sets_also_while_it_runs(judged):
    bug = {"workload": "register", "bug": "skip-write-conflict", "seed": 1, "time_limit": 15}
    whole, history = judged(**bug)
    results, shorter = judged(**bug, fail_fast=True)
    assert whole.valid is results.valid is False
    assert "double-cas" in whole.anomaly_names()
    assert shorter.n < history.n
