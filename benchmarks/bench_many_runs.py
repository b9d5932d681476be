"""CPU seconds of a simulated run that is planned, carried out and judged in memory: about 500 transactions, all faults.

    python benchmarks/bench_many_runs.py [SEEDS [SECONDS [TRIES]]]        (default: 6 runs of 60 virtual seconds each)

The goal is three runs a second on one core. Each time is the best of three tries, because other programs disturb it.
Every run must be valid; one of a few seconds has too few operations for that.
"""

import sys
import time

from verdicts import require

from quorumquake.harness.run.live import simulate_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import judge

RUNS = {
    "append": {},
    "append, all modes": {"commit": "mixed", "read_from": "mixed", "locks": "mixed"},
    "bank": {},
    "register": {},
}


def measure(workload: str, options: dict, seed: int, seconds: int, tries: int) -> tuple[int, float]:
    """Return the number of operations and the CPU seconds."""
    best = float("inf")
    for _ in range(tries):
        started = time.process_time()
        spec = make_spec(workload, seed=seed, time_limit=f"{seconds}s", rate=12, **options)
        history = simulate_run(plan_run(spec))
        results = judge(history, spec)
        best = min(best, time.process_time() - started)
        require(results, f"{workload} with seed {seed}")
    return int(((history.type == 0) & (history.process >= 0)).sum()), best


def main(seeds: int = 6, seconds: int = 60, tries: int = 3) -> None:
    measure("append", {}, 0, seconds, tries)  # the first run imports modules
    print(f"{'run':<24}{'operations':>12}{'CPU s':>8}{'runs/s':>8}")
    for name, options in RUNS.items():
        seen = [measure(name.partition(",")[0], options, seed, seconds, tries) for seed in range(1, seeds + 1)]
        operations, cpu = (sum(column) / len(seen) for column in zip(*seen, strict=True))
        print(f"{name:<24}{operations:>12.0f}{cpu:>8.3f}{1 / cpu:>8.1f}", flush=True)


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
