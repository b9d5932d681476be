"""Each benchmark loads, and a wrong verdict ends it with an error. ``make bench`` runs them."""

import importlib
from pathlib import Path

import pytest

from quorumquake.harness.records.results import Results

BENCHMARKS = Path(__file__).resolve().parents[2] / "benchmarks"


@pytest.fixture
def benchmark_module(monkeypatch):
    """Import a module of the benchmarks."""
    monkeypatch.syspath_prepend(BENCHMARKS)
    return importlib.import_module


@pytest.mark.long
@pytest.mark.parametrize("name", sorted(path.stem for path in BENCHMARKS.glob("bench_*.py")))
def test_a_benchmark_loads(benchmark_module, name):
    assert benchmark_module(name).__doc__


@pytest.mark.parametrize(
    ("valid", "results"),
    [
        (True, Results(valid=False)),
        (True, Results(valid="unknown")),
        (True, Results(valid=True, warnings=["a check was left out"])),
        (False, Results(valid=True)),
        (False, Results(valid="unknown")),
    ],
)
def test_any_other_verdict_is_an_error(benchmark_module, valid, results):
    with pytest.raises(SystemExit, match=f"it must have valid={valid}"):
        benchmark_module("verdicts").require(results, "it", valid=valid)
