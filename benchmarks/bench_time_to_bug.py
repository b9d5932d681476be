"""The seconds from the command of a deep run to the first operation that proves a planted bug.

    python benchmarks/bench_time_to_bug.py [--program QUORUMQUAKE] --bug KV_IMAGE SEED[,SEED...] ... [OPTION ...]

Each image has one bug; this repository has none of them. The other options go to `quorumquake run`. `--program` times
another checkout. It needs Docker, and an idle machine. A run ends at its first anomaly or three minutes after its
command, and a miss counts as three minutes. The known bugs of the release do not count.
"""

import argparse
import json
import signal
import statistics
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.run_folder import RunFolder

COMMAND = ("run", "bank", "--cluster", "docker", "--deep", "--time-limit", "3m", "--only-new", "--fail-fast")
LIMIT_S = 180
OUT = Path("build/time-to-bug")


class Timing(NamedTuple):
    """The seconds from the command to the first operation and to the proof, and the name of the anomaly."""

    begun_s: float
    found_s: float = LIMIT_S
    anomaly: str = "missed"


def measure(command: list[str], out: Path) -> Timing:
    began_ns = time.time_ns()
    out.mkdir(parents=True, exist_ok=True)
    with (
        (out / "output.txt").open("w") as log,
        subprocess.Popen([*command, "--no-keep-data", "--out", out], stdout=log, stderr=log) as run,
    ):
        try:
            run.wait(LIMIT_S)
        except subprocess.TimeoutExpired:
            run.send_signal(signal.SIGINT)
    folder = RunFolder(max(out.glob("bank/2*"), default=out))
    origin_ns = json.loads(folder.origin.read_text())["epoch_ns"] if folder.origin.exists() else 0
    if origin_ns < began_ns:
        sys.exit(f"the run did not begin: see {out / 'output.txt'}")
    begun_s = (origin_ns - began_ns) / SECOND
    failed = [verdict for verdict in read_results(folder).verdicts if verdict.valid is False]
    anomalies = [anomaly for verdict in failed for anomaly in verdict.anomalies]
    if untimed := [anomaly.name for anomaly in anomalies if anomaly.end_ns is None]:
        print(f"  not counted, because it has no time: {untimed[0]}; see {folder.path}")
    proofs = [Timing(begun_s, begun_s + each.end_ns / SECOND, each.name) for each in anomalies if each.end_ns]
    return min([Timing(begun_s), *proofs])


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__, allow_abbrev=False)
    parser.add_argument("--bug", nargs=2, action="append", default=[])
    parser.add_argument("--program")
    asked, options = parser.parse_known_args()
    if not asked.bug:
        print("name the images with planted bugs by --bug")
        return
    program = [asked.program] if asked.program else [sys.executable, "-m", "quorumquake"]
    timings = []
    for image, seeds in asked.bug:
        for seed in seeds.split(","):
            command = [*program, *COMMAND, "--kv-image", image, "--seed", seed, *options]
            timing = measure(command, OUT / f"{image.replace('/', '-')}-{seed}")
            print(f"{image}, seed {seed}: {timing.found_s:.0f} s, {timing.anomaly}; began after {timing.begun_s:.1f} s")
            sys.stdout.flush()
            timings.append(timing)
    print(f"sum: {sum(timing.found_s for timing in timings):.0f} s")
    print(f"the first operation came after {statistics.median(timing.begun_s for timing in timings):.1f} s (median)")


if __name__ == "__main__":
    main()
