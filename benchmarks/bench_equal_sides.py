"""How often `drill --versus` calls one of two equal simulated clusters better or worse. The goal is at most 5 of 100.

    python benchmarks/bench_equal_sides.py [COMPARISONS [COLUMN...]]      (default: 100; the columns are for --judge)

It plans, runs and compares with the command's own functions and default repeats, but keeps its worker processes. No two
runs have the same seed. Quick elections, a short failure and few payments keep the runs cheap.
"""

import os
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from functools import partial

from quorumquake.harness.campaigns.trial import RunTrial
from quorumquake.harness.config.command_options import MOST_REPEATS
from quorumquake.harness.drill.shifts import RISK
from quorumquake.harness.drill.versus import conclude_drills, plan_sides

SETTINGS = ("tikv.raftstore.raft-election-timeout-ticks=5", "tikv.raftstore.raft-store-max-leader-lease=4s")
OPTIONS = {"only": ("store-dies",), "set": SETTINGS, "versus": SETTINGS, "failure-time": 15.0, "payments": 5}


def compare(number: int, judged: list[str]) -> tuple[list[str], float]:
    """Return the judgement of each figure in one comparison, and its CPU seconds."""
    started = time.process_time()
    with tempfile.TemporaryDirectory() as out:
        sides = plan_sides(OPTIONS | {"judge": judged, "seed": 1 + number * 2 * MOST_REPEATS, "out": out}, [])
        for side in sides:
            side.open_folder()
        outcomes = {name: RunTrial(spec)() for side in sides for name, spec in side.specs.items()}
        comparison = list(conclude_drills(sides, outcomes).values())[-1].comparison
    if comparison.a.code or comparison.b.code:
        raise RuntimeError(f"comparison {number} proves nothing: {comparison.a.headline}; {comparison.b.headline}")
    judgements = [figure.judgement for row in comparison.rows for figure in row.columns.values()]
    return judgements, time.process_time() - started


def main(comparisons: int, judged: list[str]) -> bool:
    os.environ["QUORUMQUAKE_NO_FIGURES"] = "1"
    figures, wrong, cpu_s = Counter(), 0, 0.0
    with ProcessPoolExecutor() as pool:
        for done, (judgements, took_s) in enumerate(pool.map(partial(compare, judged=judged), range(comparisons)), 1):
            figures.update(judgements)
            wrong += "better" in judgements or "worse" in judgements
            cpu_s += took_s
            print(f"{wrong} of {done} better or worse, {cpu_s:.0f} s of CPU; figures: {dict(figures)}", flush=True)
    return wrong > RISK * comparisons


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1]) if sys.argv[1:] else 100, sys.argv[2:]))
