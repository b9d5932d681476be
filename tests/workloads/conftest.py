"""Helpers for tests of workloads on the simulated cluster."""

import pytest


@pytest.fixture
def catches(judged):
    """Call with a workload, a planted bug, anomalies, and the length of a run: it must find one of the anomalies."""

    def check(workload, bug, *names, time_limit):
        results, _ = judged(workload=workload, bug=bug, seed=1, time_limit=time_limit)
        assert results.valid is False
        assert set(names) & set(results.anomaly_names()), results.anomaly_names()

    return check
