"""How often `drill --versus` calls one of two equal simulated clusters better or worse. The goal is at most 5 of 100.

    python benchmarks/bench_equal_sides.py [COMPARISONS [OPTION...]]        (default: 100; the options are for `drill`)

No two runs have the same seed. A short failure and few payments keep the runs cheap.
"""

import contextlib
import io
import json
import os
import sys
import tempfile
from collections import Counter

from quorumquake.harness.cli.parser import invoke
from quorumquake.harness.config.command_options import MOST_REPEATS
from quorumquake.harness.drill.rank_test import RISK

EQUAL_SIDES = ("--versus", "tikv.raftstore.raft-election-timeout-ticks=10")  # the default
CHEAP = ("--only", "store-dies", "--failure-time", "10s", "--payments", "10")


def compare(number: int, options: list[str]) -> list[str]:
    """Run the command once, and return the judgement of each figure."""
    seed = str(1 + number * 2 * MOST_REPEATS)
    printed, said = io.StringIO(), io.StringIO()
    with tempfile.TemporaryDirectory() as out, contextlib.redirect_stdout(printed), contextlib.redirect_stderr(said):
        invoke(["drill", *EQUAL_SIDES, *CHEAP, *options, "--seed", seed, "--out", out, "--format", "json"])
    comparison = json.loads(printed.getvalue())
    if "too few" in said.getvalue() or comparison["a"]["code"] or comparison["b"]["code"]:
        sys.exit(f"the comparison with seed {seed} proves nothing: {said.getvalue()}{comparison['headline']}")
    return [figure["judgement"] for row in comparison["rows"] for figure in row["columns"].values()]


def main(comparisons: int, options: list[str]) -> bool:
    os.environ["QUORUMQUAKE_NO_FIGURES"] = "1"
    figures = Counter()
    wrong = 0
    for number in range(comparisons):
        judgements = compare(number, options)
        figures.update(judgements)
        wrong += "better" in judgements or "worse" in judgements
        cpu_s = sum(os.times()[:4])
        print(f"{wrong} of {number + 1} better or worse, {cpu_s:.0f} s of CPU; figures: {dict(figures)}", flush=True)
    return wrong > RISK * comparisons


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1]) if sys.argv[1:] else 100, sys.argv[2:]))
