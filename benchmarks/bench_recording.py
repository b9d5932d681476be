"""CPU time that the record of messages adds to a deep run. It needs Go. Goal: at most 3 % of a core for each store.

    python benchmarks/bench_recording.py [SECONDS]

The relay's recorder gets the messages of so many seconds, which ``deepSecond`` in transcript/recorder_test.go makes.
All its work counts, up to the file. The relay's forwarding does not.
"""

import re
import sys

from quorumquake.cluster.tikv.clients.client_go.build import find_go
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.system.go_program import GO_SOURCES, run_go

GOAL = 0.03
STORES = 4


def main() -> int:
    seconds = int(sys.argv[1]) if sys.argv[1:] else 180
    try:
        go = find_go()
    except EnvironmentFailure as failure:
        print(f"skipped: {failure}")
        return 0
    options = ["-trimpath", "-vet=off", "-run=^$", "-bench=Second", f"-benchtime={seconds}x"]
    done = run_go([go, "test", *options, "./transcript"], {}, cwd=GO_SOURCES)
    if done.returncode:
        print(done.stdout, done.stderr)
        return 1
    second = {unit: float(value) for value, unit in re.findall(r"([\d.]+) (cpu-ns|messages|bytes)", done.stdout)}
    count, share = second["messages"], second["cpu-ns"] / SECOND / STORES
    each = f"{second['cpu-ns'] / count / 1000:.1f} µs of CPU and {second['bytes'] / count:.0f} bytes"
    print(f"{count * seconds:,.0f} messages of {seconds} s: each takes {each}")
    print(f"that is {share:.2%} of a core for each of {STORES} stores; the goal is at most {GOAL:.0%}")
    return share > GOAL


if __name__ == "__main__":
    sys.exit(main())
