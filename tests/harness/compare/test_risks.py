"""How often ``compare`` errs and what it finds, with all numbers judged.

Each line of ``simulated_runs.jsonl`` has the figures of ``run bank --seed N`` on the simulation, with the default
faults, once for ``--timing 0`` and once for ``--timing 1``. So its two runs differ as two runs of one release do.
"""

import json
import random
from collections import Counter
from pathlib import Path

import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.reports.compare.differences import compare_sides
from quorumquake.reports.compare.result import AFTER, ERROR, ComparedRun, Side
from quorumquake.reports.statistics.measures import Basis

TWINS = [json.loads(line) for line in Path(__file__).with_name("simulated_runs.jsonl").read_text().splitlines()]
DRAWN = {name for twins in TWINS for run in twins for name in run["measures"] if name.startswith(AFTER)}
SEEDS = 12  # as in docs/compare.md
OUTAGES = ("unavailable", "write-outage")
LATENCIES = ("p50", "p95", "p99", "answered-p50")


def run_of(seed, figures, factors=None):
    factors = factors or {}
    measures = {name: value * factors.get(name, 1) for name, value in figures["measures"].items()}
    bases = {name: Basis(most and most * factors.get(name, 1), 1, 0, 0) for name, most in figures["most"].items()}
    return ComparedRun("", "bank", seed, "valid", [], measures, "", bases=bases)


def compared(old, new):
    return compare_sides(Side("", {}, old), Side("", {}, new), optional=DRAWN)


def drawn(draw, seeds, factors=None):
    """Compare two releases on the same seeds. Only the ``factors`` make B differ by more than chance."""
    twins = [draw.sample(draw.choice(TWINS), 2) for _ in range(seeds)]
    old = [run_of(seed, run) for seed, (run, _) in enumerate(twins)]
    return compared(old, [run_of(seed, run, factors) for seed, (_, run) in enumerate(twins)])


def differs(comparison):
    return any(difference.state in ("worse", "better") for difference in comparison.differences)


@pytest.mark.long
def test_a_hundred_comparisons_of_equal_releases_keep_the_risk():
    draw = random.Random(1)
    comparisons = [drawn(draw, SEEDS) for _ in range(100)]
    assert sum(map(differs, comparisons)) <= 100 * ERROR
    assert sum(comparison.code == ExitCode.VALID for comparison in comparisons) >= 40


@pytest.mark.long
@pytest.mark.parametrize(("seeds", "failed"), [(10, 0), (SEEDS, 90)])
def test_a_doubled_outage_is_found_and_never_passes(seeds, failed):
    draw = random.Random(2)
    codes = Counter(drawn(draw, seeds, dict.fromkeys(OUTAGES, 2)).code for _ in range(100))
    assert codes[ExitCode.ANOMALY] >= failed
    assert codes[ExitCode.VALID] == 0


def steady(factors_of_seed):
    """Compare ten seeds with themselves, after each has changed by its factors."""
    runs = [twins[0] for twins in TWINS[:10]]
    new = [run_of(seed, run, factors_of_seed(seed)) for seed, run in enumerate(runs)]
    return compared([run_of(seed, run) for seed, run in enumerate(runs)], new)


@pytest.mark.parametrize("measure", [*LATENCIES, *OUTAGES])
def test_eight_of_ten_seeds_that_are_three_times_slower_never_pass(measure):
    for spared in range(9):
        comparison = steady(lambda seed, spared=spared: {measure: 0.9 if seed - spared in (0, 1) else 3})
        assert comparison.code != ExitCode.VALID


def test_a_steady_half_percent_passes_and_a_steady_tenth_of_the_throughput_fails():
    slower = dict.fromkeys((*LATENCIES, *OUTAGES, *DRAWN), 1.005) | {"throughput": 0.995}
    assert steady(lambda _: slower).code == ExitCode.VALID
    assert steady(lambda _: {"throughput": 0.9}).code == ExitCode.ANOMALY


@pytest.mark.parametrize("first_seed", [0, 10])
@pytest.mark.parametrize(
    ("measure", "values", "code"),
    [
        ("p99", [30] * 8 + [9] * 2, ExitCode.UNKNOWN),
        ("p99", [10.05] * 10, ExitCode.VALID),
        ("throughput", [9.95] * 10, ExitCode.VALID),
        ("throughput", [9] * 10, ExitCode.ANOMALY),
    ],
)
def test_figures_that_hardly_scatter_with_the_same_seeds_or_others(first_seed, measure, values, code):
    old, new = (
        [run_of(first + at, {"measures": {measure: value + at / 1000}, "most": {}}) for at, value in enumerate(side)]
        for first, side in ((0, [10] * 10), (first_seed, values))
    )
    assert compared(old, new).code == code


def test_a_release_that_gives_up_sooner_is_neither_better_nor_passes():
    patient, hasty = (
        [run_of(seed, {"measures": {"p99": p99 + seed / 100}, "most": {"p99": most}}) for seed in range(10)]
        for p99, most in ((12, 12.1), (2, None))
    )
    assert (compared(patient, hasty).code, differs(compared(patient, hasty))) == (ExitCode.UNKNOWN, False)
    assert not differs(compared(hasty, patient))
