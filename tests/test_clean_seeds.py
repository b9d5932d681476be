"""Without a planted bug nothing is found, whatever the nemesis does: a false alarm is the worst defect here."""

import numpy as np
import pytest

TRANSFERS = 500


def is_valid_and_not_empty(judged, seed, **options):
    results, history = judged(seed=seed, nemesis="all", time_limit=60, rate=100, **options)
    notes = [verdict.note for verdict in results.verdicts if verdict.note]
    assert results.valid is True, (seed, [anomaly.explanation for anomaly in results.anomalies()], notes)
    transfers = np.count_nonzero((history.f == history.f_names.index("transfer")) & (history.type == 0))
    assert transfers >= TRANSFERS, seed
    assert sum(op.f.startswith("start-") for op in history.nemesis_ops()) >= 2 * 4, seed


@pytest.mark.parametrize("chunk", range(3))
def test_a_few_seeds_with_all_faults_are_valid(judged, chunk):
    for seed in range(4 * chunk, 4 * chunk + 4):
        is_valid_and_not_empty(judged, seed)


@pytest.mark.long
@pytest.mark.parametrize("chunk", range(5))
def test_more_seeds_with_all_faults_are_valid(judged, chunk):
    for seed in range(12 + 10 * chunk, 22 + 10 * chunk):
        is_valid_and_not_empty(judged, seed)


@pytest.mark.long
@pytest.mark.parametrize(
    "options",
    [
        {"nodes": 3},
        {"nodes": 7},
        {"concurrency": 30},
        {"concurrency": 5, "rate": 0},
        {"workload_options": {"accounts": 3}},
        {"locks": "optimistic"},
        {"locks": "pessimistic"},
        {"nemesis_interval": "2s"},
    ],
    ids=str,
)
def test_other_options_are_valid_too(judged, options):
    for seed in range(300, 304):
        results, _ = judged(**{"seed": seed, "nemesis": "all", "time_limit": 40, **options})
        assert results.valid is not False, (seed, [anomaly.explanation for anomaly in results.anomalies()])
