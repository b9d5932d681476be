"""CPU seconds and peak memory of each interface on the simulated cluster: a usual input, and one of ten times the size.

    python benchmarks/bench_commands.py [ROW ...]        (default: all rows)

The row `payments` has the same number of payments at 20 and at 1,000 a second; the second may cost half as much again.
Memory is that of the largest process.
"""

import os
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

PYTHON = shlex.quote(sys.executable)
QQ = f"{PYTHON} -m quorumquake"
TEST = """import pytest
@pytest.mark.quorumquake("bank", seeds="1-{size}", time_limit="20s")
def test_bank(quorumquake):
    quorumquake()
"""
PROGRAM = """import quorumquake as qq
finished = qq.run(qq.plan_run(qq.make_spec("append", seed=5, time_limit={size})))
assert finished.results.valid is True and len(finished.history.to_frame())
"""
GATE = 'workloads = ["bank"]\nseeds = "1-{size}"\n[options]\ncluster = "sim"\ntime-limit = "20s"\n'
INVALID = f"{QQ} run bank --bug minority-leader --seed 1 --time-limit {{size}}"
BOTH_SIDES = f"for side in a b; do {QQ} run bank --time-limit 2 --seeds 1-{{size}} --out $side; done"
DRILL = f"{QQ} drill --only store-dies --seed 5 --payments {{size}}"


class Row(NamedTuple):
    """A command with its two sizes and its exit code. ``before`` prepares its folder, and ``input`` is a file there."""

    command: str
    sizes: tuple[int | str, int | str] = (60, 600)
    code: int = 0
    before: str = ""
    input: tuple[str, str] = ("", "")


ROWS = {
    "run": Row(f"{QQ} run bank --seed 5 --time-limit {{size}}"),
    "rate": Row(f"{QQ} run bank --seed 5 --rate {{size}}", (75, 750)),
    "payments": Row(f"{QQ} run payments --seed 5 --nemesis none {{size}}",
                    ("--payments 20 --time-limit 500", "--payments 1000 --time-limit 10")),
    "drill": Row(DRILL, (20, 200)),
    "gate": Row(f"{QQ} gate gate.toml", (1, 10), input=("gate.toml", GATE)),
    "explore": Row(f"{QQ} explore bank --seed 5 --runs {{size}}", (10, 100)),
    "check": Row(f"{QQ} check runs/latest", code=1, before=INVALID),
    "report": Row(f"{QQ} report runs/latest", before=INVALID),
    "convert": Row(f"{QQ} convert runs/latest history.edn", before=INVALID),
    "known": Row(f"{QQ} known runs/latest", before=INVALID),
    "replay": Row(f"{QQ} replay runs/latest", code=1, before=INVALID),
    "shrink": Row(f"{QQ} shrink runs/latest", code=1, before=INVALID),
    "compare": Row(f"{QQ} compare a b", (8, 80), before=BOTH_SIDES),
    "pytest": Row(f"{PYTHON} -m pytest test_bank.py", (1, 10), input=("test_bank.py", TEST)),
    "python": Row(f"{PYTHON} program.py", input=("program.py", PROGRAM)),
}  # fmt: skip


def measure(row: Row, size: int | str, folder: Path) -> str:
    """Run a row at one size, and return its figures. Rows with the same preparation share their folder."""
    name, text = row.input
    if not folder.exists():
        folder.mkdir()
        if row.before:
            subprocess.run(["sh", "-c", row.before.format(size=size)], cwd=folder, capture_output=True, check=False)
    if name:
        (folder / name).write_text(text.format(size=size))
    command = shlex.split(row.command.format(size=size))
    with (folder / "output.txt").open("w") as output:
        process = subprocess.Popen(command, cwd=folder, stdout=output, stderr=output)
        _, status, used = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode != row.code:
        sys.exit(f"{shlex.join(command)} ended with {process.returncode}:\n{(folder / 'output.txt').read_text()}")
    return f"{used.ru_utime + used.ru_stime:7.1f} s {used.ru_maxrss / 1024:5.0f} MB"


def main(names: list[str]) -> None:
    print(f"{'':12}{'usual':>18}{'ten times':>18}")
    with tempfile.TemporaryDirectory() as scratch:
        for name in names:
            row = ROWS[name]
            shared = "invalid" if row.before == INVALID else name
            figures = (measure(row, size, Path(scratch, f"{shared}-{at}")) for at, size in enumerate(row.sizes))
            print(f"{name:12}{''.join(figures)}", flush=True)


if __name__ == "__main__":
    main(sys.argv[1:] or list(ROWS))
