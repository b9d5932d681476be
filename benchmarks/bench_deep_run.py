"""How the CPU divides in the README's run between TiKV, PD, the client library and the harness.

    python benchmarks/bench_deep_run.py [OPTION ...]

The options go to `quorumquake run`, such as `--seed 3` or `--kv-image my/tikv`. It needs Linux, a Docker engine on this
machine, and no other TiKV or PD beside it. Goal: client library and harness together take a quarter at most.

It reads /proc twice a second while the history grows. The harness is this run's Python processes, with the commands
that they have waited for. A server that a fault kills loses up to half a second.
"""

import contextlib
import json
import os
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.nemesis.registry import NEMESES

COMMAND = ("run", "bank", "--cluster", "docker", "--deep", "--time-limit", "3m")
OUT = Path("build/deep-runs")
PARTS = {"tikv-server": "TiKV", "pd-server": "PD", "client-go": "client"}
EVERY_S = 0.5


def cpu_seconds(harness: int) -> dict[tuple[int, str], float]:
    """Return the CPU time so far of each process that takes part, by its id and its part."""
    processes = {}
    for file in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            program = file.with_name("cmdline").read_text().partition("\0")[0]
            processes[int(file.parent.name)] = program, file.read_text().rpartition(")")[2].split()

    def is_of_harness(pid: int) -> bool:
        return pid == harness or (pid in processes and is_of_harness(int(processes[pid][1][1])))

    found = {}
    for pid, (program, fields) in processes.items():
        part = next((part for name, part in PARTS.items() if name in program), None)
        if part or is_of_harness(pid):
            ticks = fields[11:15] if pid == harness else fields[11:13]
            found[pid, part or "harness"] = sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")
    return found


def main() -> int:
    before = set(OUT.glob("bank/2*"))
    first, last, size = None, {}, 0
    with subprocess.Popen([sys.executable, "-m", "quorumquake", *COMMAND, "--out", OUT, *sys.argv[1:]]) as run:
        while run.poll() is None:
            time.sleep(EVERY_S)
            folder = next((RunFolder(path) for path in set(OUT.glob("bank/2*")) - before), None)
            if folder and folder.history.exists() and folder.history.stat().st_size > size:
                size = folder.history.stat().st_size
                last |= cpu_seconds(run.pid)
                first = first or dict(last)
    if not first or not folder:
        return run.returncode
    used: Counter[str] = Counter()
    for process, seconds in last.items():
        used[process[1]] += seconds - first.get(process, 0)
    faults = faults_of(History.load(folder.path))
    aimed = [fault for fault in faults if fault.kind in NEMESES["aimed"].kinds]
    stats = next(each for each in json.loads(folder.results.read_text())["verdicts"] if each["checker"] == "stats")
    shares = ", ".join(f"{part} {seconds / used.total():.0%}" for part, seconds in used.most_common())
    verified = [f"{sum(fault.verified for fault in some)} of {len(some)}" for some in (faults, aimed)]
    print(f"exit code {run.returncode}; {stats['details']['operations']['ok']:,} successful operations")
    print(f"verified faults: {verified[0]}; aimed ones: {verified[1]}")
    print(f"CPU: {used.total():.0f} s; {shares}")
    return run.returncode


if __name__ == "__main__":
    sys.exit(main())
