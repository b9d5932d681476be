"""Each benchmark runs at a small size, and ends with an error if its history gets a wrong verdict."""

import importlib
import subprocess
import sys
from pathlib import Path

import pytest

from quorumquake.harness.records.results import Results
from tests.support.needs import need_program

BENCHMARKS = Path(__file__).resolve().parents[2] / "benchmarks"
NEEDS_A_CLUSTER = {
    "bench_client_go",
    "bench_deep_run",
    "bench_driver",
    "bench_sql",
    "bench_throughput",
    "bench_time_to_bug",
    "bench_trace",
    "bench_watch",
}
SMALL = {
    "bench_check": ["200"],
    "bench_commands": ["gate"],
    "bench_cycles": ["200"],
    "bench_equal_sides": ["1", "down"],
    "bench_feed": ["8000"],
    "bench_incidents": ["1", "1", "conflict-with-itself"],
    "bench_long_run": ["400"],
    "bench_many_runs": ["1", "21", "1"],
    "bench_peers": ["--alone", "--tries", "1", "--only", "linearizable", "200"],
    "bench_memory": ["200", "queue"],
    "bench_recorder": ["200"],
    "bench_recording": ["10"],
    "bench_registers": ["200:5:4"],
    "bench_rules": ["2000"],
    "bench_simulation": ["--run", "all faults, 75 op/s", "--time-limit", "2", "1"],
    "bench_start": ["1"],
    "bench_streaming": ["500"],
    "bench_transactions": ["200"],
}


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "arguments"),
    [
        *SMALL.items(),
        pytest.param("bench_report", ["200", "bank-16"], marks=pytest.mark.figures),
        ("bench_registers", ["--stale", "200:1:4"]),
        ("bench_registers", ["--repeated", "200:1:4"]),
        ("bench_transactions", ["--invalid", "200"]),
    ],
)
def test_a_benchmark_gets_the_right_verdict(name, arguments):
    command = [sys.executable, str(BENCHMARKS / f"{name}.py"), *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.testbed(name="chromium")
@pytest.mark.parametrize("arguments", [["--seconds", "2"], ["--long", "--minutes", "2"]], ids=" ".join)
def test_the_benchmark_of_the_lab_runs(arguments, own_labs):
    need_program("chromium")
    test_a_benchmark_gets_the_right_verdict("bench_lab", [*arguments, "--tries", "1"])


@pytest.fixture
def benchmark_module(monkeypatch):
    """Import a module of the benchmarks."""
    monkeypatch.syspath_prepend(BENCHMARKS)
    return importlib.import_module


@pytest.mark.long
def test_one_kind_of_history_is_read_in_every_way(benchmark_module, monkeypatch, capsys):
    reading = benchmark_module("bench_reading")
    monkeypatch.setattr(reading, "KINDS", {"rw-register": reading.KINDS["rw-register"]})
    reading.main([200])
    assert {line.split()[2] for line in capsys.readouterr().out.splitlines()[1:]} == {"jsonl", "edn", "txt", "csv"}


def test_an_overdrawn_bank_fails_the_benchmark(benchmark_module, monkeypatch, tmp_path):
    """It is strictly serializable, so only the complete check detects it."""
    bank = benchmark_module("bench_check")
    draw = bank._draw

    def overdraw(rng, number):
        f, value = draw(rng, number)
        return f, value | {"amount": 10**6} if f == "transfer" else value

    monkeypatch.setattr(bank, "_draw", overdraw)
    bank.generate(tmp_path, 20)
    with pytest.raises(SystemExit, match=r"says valid=False.*negative-balance"):
        bank.measure(tmp_path)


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


def test_a_run_that_is_unknown_fails_the_benchmark(benchmark_module):
    with pytest.raises(SystemExit, match=r"says valid=unknown.*successful operations"):
        benchmark_module("bench_many_runs").measure("register", {}, seed=1, seconds=2, tries=1)


def test_no_benchmark_is_left_out():
    assert {path.stem for path in BENCHMARKS.glob("bench_*.py")} == {
        *SMALL,
        "bench_lab",
        "bench_reading",
        "bench_report",
        *NEEDS_A_CLUSTER,
    }
