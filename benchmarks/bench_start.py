"""What quorumquake loads before a run begins: its own modules, and CPU seconds (user and system).

    python benchmarks/bench_start.py [TRIES [CHECKOUT...]]        (default: 9 tries of this checkout)

The tries of several checkouts alternate, and each time is the least. A try before them caches the bytecode.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

PROGRAMS = {
    "import harness.run.run": "import quorumquake.harness.run.run",
    "run bank --dry-run": "from quorumquake.harness.cli import main; assert main() == 0",
}
ARGUMENTS = ("run", "bank", "--seed", "7", "--dry-run")
REPORT = "import sys, time; print(sum(name.startswith('quorumquake') for name in sys.modules), time.process_time())"


def measure(program: str, checkout: Path, folder: str) -> tuple[int, float]:
    """Return the number of modules and the CPU seconds of a fresh process."""
    environment = os.environ | {"PYTHONPATH": str(checkout), "PYTHONPYCACHEPREFIX": folder}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)
    command = [sys.executable, "-c", f"{program}\n{REPORT}", *ARGUMENTS]
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=True)
    modules, seconds = done.stdout.split()[-2:]
    return int(modules), float(seconds)


def main(tries: int, checkouts: list[Path]) -> None:
    with tempfile.TemporaryDirectory() as folder:
        for title, program in PROGRAMS.items():
            rounds = [[measure(program, checkout, folder) for checkout in checkouts] for _ in range(tries + 1)]
            for checkout, results in zip(checkouts, zip(*rounds[1:], strict=True), strict=True):
                modules, seconds = min(results)
                print(f"{title:24}{modules:4} modules {seconds:6.2f} s  {checkout}")


if __name__ == "__main__":
    named = [Path(each).resolve() for each in sys.argv[2:]]
    main(int(sys.argv[1]) if sys.argv[1:] else 9, named or [Path(__file__).resolve().parents[1]])
