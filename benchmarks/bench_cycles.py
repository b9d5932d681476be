"""CPU seconds of a check whose cycles networkx detects, and of the same check with scipy; without imports and reading.

    python benchmarks/bench_cycles.py [TRANSACTIONS ...]        (default: 3000 25000 100000)

The limit ``USUAL_TRANSACTIONS`` follows from these figures. Goal: networkx adds at most 2 s to a valid history of that
size. The histories are those of ``bench_check.py`` and ``bench_transactions.py``; the invalid one is one component.
"""

import sys
import tempfile
import time
from pathlib import Path

import bench_check
import bench_transactions
import networkx as nx  # noqa: F401
import scipy.sparse.csgraph  # noqa: F401

from quorumquake.checkers.graph import decide
from quorumquake.checkers.kinds import KINDS
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import HISTORY

CASES = (("bank", True), ("list-append", True), ("rw-register", True), ("list-append", False))


def measure(kind: str, size: int, valid: bool) -> list[float]:
    with tempfile.TemporaryDirectory() as name:
        file = Path(name) / HISTORY
        if kind == "bank":
            bench_check.generate(file.parent, size)
        else:
            bench_transactions.generate(file, kind, size, not valid)
        history = History.load(file, KINDS[kind].encoder())
    checker, seconds = KINDS[kind].checkers()[0], []
    for limit in (sys.maxsize, 0):
        decide.USUAL_TRANSACTIONS = decide.USUAL_DEPENDENCIES = limit
        begun = time.process_time()
        if checker.check(history, CheckContext(models=("strict-serializable",))).valid is not valid:
            sys.exit("the verdict is wrong")
        seconds.append(time.process_time() - begun)
    return seconds


if __name__ == "__main__":
    print(f"{'kind':>12} {'valid':>6} {'transactions':>12} {'networkx':>8} {'scipy':>8}")
    for size in [int(word) for word in sys.argv[1:]] or [3_000, 25_000, 100_000]:
        for kind, valid in CASES:
            usual, large = measure(kind, size, valid)
            print(f"{kind:>12} {valid!s:>6} {size:>12} {usual:8.2f} {large:8.2f}", flush=True)
