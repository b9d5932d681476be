"""What the harness costs a cluster in throughput with client-go: `append` by it and by a bare loop in Go, side by side.

    python benchmarks/bench_client_go.py [SECONDS [pd://HOST:PORT[,...]]]

SECONDS is for each of them, without starting, 120 by default; the cluster is the stand-in in Docker by default, with
three PD members and three stores. Goal: the harness keeps at least 95 % of the bare loop's throughput, with twelve
clients, no faults, no rate and no reading back.

The bare loop (bare_append/main.go) makes the same calls in the same shares, with as many connections, in one process.
The stand-in (tests/support/standin) says nothing about TiKV, and leaves the clients another share of the machine.
"""

import subprocess
import sys
from pathlib import Path

import side_by_side
from side_by_side import PROCESSES, SLICE_S, WARM_UP_S, read_share, run_benchmark

from quorumquake.cluster.tikv.clients.client_go import build

LOOP = Path(__file__).with_name("bare_append") / "main.go"


def harness(url: str, folder: str) -> None:
    side_by_side.harness(url, folder, "append", {}, client="client-go")


def bare(url: str, folder: str) -> None:
    program = Path(folder) / "bare_append"
    if not program.exists():
        command = [build.find_go(), "build", "-buildvcs=false", "-o", str(program), str(LOOP)]
        subprocess.run(command, cwd=build.GO_SOURCES, check=True)  # with the modules of the harness's own program
    shares = [str(read_share(number)) for number in range(PROCESSES)]
    limits = [str(PROCESSES), str(WARM_UP_S), str(SLICE_S)]
    subprocess.run([program, url.removeprefix("pd://"), *limits, *shares], check=True)


if __name__ == "__main__":
    sys.exit(run_benchmark(__file__, {"bare": bare, "harness": harness}, "bare"))
