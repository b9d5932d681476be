"""What counts as a difference between two releases, on numbers that are made up."""

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.harness.core.errors import ExitCode
from quorumquake.reports.compare.change import risk_of_each
from quorumquake.reports.compare.differences import compare_sides
from quorumquake.reports.compare.result import SEEDS, ComparedRun, Side
from quorumquake.reports.compare.views import comparison_document, difference_cells
from quorumquake.reports.document.screen import screen_text
from quorumquake.reports.statistics.rank_test import fewest_runs


def side(random, seeds, tests=("bank", "append", "set")):
    """Runs whose latencies depend on their seed, which decides the faults, more than on anything else."""
    runs = []
    for seed in range(seeds):
        faults = random.lognormal(sigma=1)
        for number, test in enumerate(tests):
            latency = (number + 1) * faults * random.lognormal(sigma=0.1)
            measures = {"p50": latency, "p99": latency * 2, "throughput": 1 / latency}
            runs.append(ComparedRun("", test, seed, "valid", [], measures, ""))
    return Side("", {}, runs)


UNITS = {"\N{MICRO SIGN}s": 1e-6, "ms": 1e-3, "s": 1.0}
TIMES = st.lists(st.tuples(st.sampled_from(["bank", "set"]), st.floats(1e-5, 5e3)), min_size=1, max_size=24)


def seconds(text):
    number, unit = text.split()
    return float(number) * UNITS[unit]


def change_in_percent(text):
    """Read ``+107 %`` or ``15 x``; return the number, and how far it may be off."""
    number, unit = text.split()
    value = float(number.replace(",", ""))
    return (value, 0.5) if unit == "%" else (value * 100 - 100, 50)


@given(TIMES, TIMES)
def test_a_reader_can_compute_the_change_from_the_values_in_its_row(times_a, times_b):
    a, b = (
        Side("", {}, [ComparedRun("", test, seed, "valid", [], {"p50": took}, "") for seed, (test, took) in runs])
        for runs in (enumerate(times_a), enumerate(times_b))
    )
    for difference in compare_sides(a, b).differences:
        _, before, after, change, interval, state = difference_cells(difference)
        if interval == "too few seeds":
            assert (change, state) == ("", "")
            continue
        expected = (seconds(after) / seconds(before) - 1) * 100
        shown, error = change_in_percent(change)
        assert abs(shown - expected) <= error + 1e-6
        low, high = map(change_in_percent, interval.split(" to "))
        assert low[0] - low[1] - 1 <= shown <= high[0] + high[1] + 1
        assert {"worse": shown >= 0, "better": shown <= 0, "may be worse": True, "": True}[state]


def test_a_comparison_of_too_few_seeds_names_enough():
    random = np.random.default_rng(1)
    few = compare_sides(side(random, 3), side(random, 3))
    assert few.code == ExitCode.UNKNOWN
    assert f"at least {SEEDS}" in " ".join(screen_text(comparison_document(few)).split())
    assert fewest_runs(risk_of_each(32)) == SEEDS


def states(comparison):
    return {difference.measure: difference.state for difference in comparison.differences}


@pytest.mark.long
@pytest.mark.parametrize("seeds", [7, 12])
def test_runs_with_the_same_seed_count_once(seeds):
    """They have the same faults. Counted on their own, they would show differences where there are none."""
    random = np.random.default_rng(1)
    found = [set(states(compare_sides(side(random, seeds), side(random, seeds))).values()) for _ in range(300)]
    assert sum(not states.isdisjoint({"worse", "better"}) for states in found) <= 8  # 3 are expected


@pytest.mark.parametrize(("before", "after", "state"), [(0, 1, "worse"), (1, 2, "no difference"), (1, 12, "worse")])
def test_an_anomaly_that_a_has_too_must_become_more_frequent(before, after, state):
    sides = [side(np.random.default_rng(1), 12, tests=("bank",)) for _ in range(2)]
    for release, broken in zip(sides, (before, after), strict=True):
        for run in release.runs[:broken]:
            run.verdict, run.anomalies = "anomaly", ["lost-update"]
    comparison = compare_sides(*sides)
    assert [(anomaly.a, anomaly.b, anomaly.state) for anomaly in comparison.anomalies] == [(before, after, state)]
    assert comparison.code == (ExitCode.ANOMALY if state == "worse" else ExitCode.VALID)
    assert bool(comparison.notes) == bool(before)


@pytest.mark.parametrize(("verdict", "test"), [("unknown", "bank"), ("failed", "set")])
def test_a_test_without_a_verdict_leaves_the_comparison_undecided(verdict, test):
    """One unknown run is enough. Failed runs are left out, unless a test has no others."""
    old, new = (side(np.random.default_rng(1), 9) for _ in range(2))
    for run in new.runs if verdict == "failed" else new.runs[:1]:
        if run.test == test:
            run.verdict, run.measures = verdict, {} if verdict == "failed" else run.measures
    assert compare_sides(old, new).code == ExitCode.UNKNOWN
    assert compare_sides(new, old).code == (ExitCode.UNKNOWN if verdict == "failed" else ExitCode.VALID)


@pytest.mark.parametrize(("in_a", "in_b", "words"), [(9, 0, "Only A"), (0, 9, "Only B"), (2, 2, "too few seeds")])
def test_each_number_must_be_judged_unless_its_fault_was_only_drawn(in_a, in_b, words):
    sides = [side(np.random.default_rng(1), 9, tests=("bank",)) for _ in range(2)]
    for release, seeds in zip(sides, (in_a, in_b), strict=True):
        for run in release.runs[:seeds]:
            run.measures["recovery after kill"] = 1.0
    comparison = compare_sides(*sides)
    [reason] = comparison.undecided
    assert (comparison.code, words in reason, "recovery after kill" in reason) == (ExitCode.UNKNOWN, True, True)
    drawn = compare_sides(*sides, optional=["recovery after kill"])
    assert (drawn.code, "kill" in drawn.notes[0]) == (ExitCode.VALID, True)
