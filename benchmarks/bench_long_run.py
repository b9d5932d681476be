"""Memory and verdicts of runs with epochs; on Linux.

    python benchmarks/bench_long_run.py [OPERATIONS]     `check` of a generated run of a bank (default: 2000000)
    python benchmarks/bench_long_run.py run WORKLOAD ... `quorumquake run WORKLOAD ...`, with its memory over time
    python benchmarks/bench_long_run.py seeds RUNS       simulated runs with all faults, with short epochs and without

Memory is the sum of the resident sizes of all processes of the command, sampled five times a second. Goal: below 2 GB.
The first epoch of the generated run is a history of ``bench_check.py``; the later ones are copies of a shorter one.
"""

import gzip
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path

import bench_check
import msgspec

from quorumquake.harness.check.stored_run import write_spec
from quorumquake.harness.check.whole_run import check_run
from quorumquake.harness.config.epoch_sizes import MOST, WORKLOADS
from quorumquake.harness.core.planned import LONG_RUN
from quorumquake.harness.history.epoch_folder import EpochFolder, common_history
from quorumquake.harness.history.run_folder import HISTORY, RunFolder
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import check_of

STEP_NS = 50_000  # between two entries
BALANCE = LONG_RUN * bench_check.LARGEST_AMOUNT
LINE_EVERY_S = 120
LAST_PROCESS = 10**9
MODES = ({}, {"commit": "mixed", "read_from": "mixed", "locks": "mixed", "staleness": 0.2})


def resident_mb(pid: int) -> float:
    """Return the memory of a process and all its descendants."""
    with suppress(OSError):
        own = int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 1e6
        children = [
            child for file in Path(f"/proc/{pid}/task").glob("*/children") for child in file.read_text().split()
        ]
        return own + sum(resident_mb(int(child)) for child in children)
    return 0


def watch(*words: str) -> None:
    """Run a command of quorumquake, which must end as valid, and print its memory."""
    process = subprocess.Popen([sys.executable, "-m", "quorumquake", *words])
    begun, before, peak, recent, lines = time.monotonic(), os.times(), 0.0, 0.0, 1
    while process.poll() is None:
        recent = max(recent, resident_mb(process.pid))
        peak = max(peak, recent)
        if time.monotonic() - begun >= lines * LINE_EVERY_S:
            print(f"memory until minute {lines * LINE_EVERY_S // 60}: at most {recent:,.0f} MB", flush=True)
            recent, lines = 0.0, lines + 1
        time.sleep(0.2)
    cpu = sum(os.times()[2:4]) - sum(before[2:4])
    print(f"peak {peak:,.0f} MB, {cpu:,.0f} CPU s, {time.monotonic() - begun:,.0f} s")
    if process.returncode:
        sys.exit(f"exit code {process.returncode}")


def _reading(records: list[list[int]], number: int, ext: dict) -> list[bytes]:
    """Return the two entries of a read of all accounts, each without its place."""
    asked = {"id": number, "via": "batch_get", "final": True}
    values = {"invoke": asked, "ok": asked | {"ts": 2**60, "read": records}}
    ops = [
        {"process": LAST_PROCESS, "type": kind, "f": "read", "value": each, "ext": ext} for kind, each in values.items()
    ]
    return [msgspec.json.encode(op)[1:-2] + b"," for op in ops]


def _epoch(size: int) -> tuple[list[bytes], list[list[int]]]:
    """Return the entries of an epoch from their process up to the end of ``ext``, and its last records."""
    with tempfile.TemporaryDirectory() as name:
        records = bench_check.generate(Path(name), size, BALANCE)
        with Path(name, HISTORY).open("rb") as lines:
            rests = (line[line.index(b'"process"') : -2] for line in lines)
            entries = [rest[:-1] + b"," if b'"ext"' in rest else rest + b',"ext":{' for rest in rests]
    return entries + _reading(records, size + 1, {"part": [0, 1]}), records


def _lines(entries: list[bytes], epoch: int, first: int) -> bytes:
    line = b'{"index":%d,"time":%d,%b"epoch":%d,"at":%d}}\n'
    return b"".join([line % (at - first, at * STEP_NS, rest, epoch, at) for at, rest in enumerate(entries, first)])


def generate(folder: RunFolder, operations: int) -> None:
    first, later = min(LONG_RUN, operations // 2), min(MOST, operations // 4)
    options = {"accounts": bench_check.ACCOUNTS, "total": bench_check.ACCOUNTS * BALANCE}
    plan = plan_run(make_spec("bank", options, nemesis="none", rate=0, concurrency=bench_check.CLIENTS))
    folder.epochs.mkdir()
    write_spec(folder, plan.spec, plan.cluster)
    (entries, records), at = _epoch(first), 0
    for number in range(1 + (operations - first) // later):
        entries = _epoch(later)[0] if number == 1 else entries
        epoch = EpochFolder(folder, number)
        epoch.path.mkdir()
        epoch.compressed.write_bytes(gzip.compress(_lines(entries, number, at), compresslevel=1))
        at += len(entries)
    common_history(folder).write_bytes(_lines(_reading(records, 1, {"again": 0}), 0, at))


def seeds(runs: int) -> None:
    counts: dict[int | None, Counter[object]] = {None: Counter(), 25: Counter()}
    epochs = 0
    with tempfile.TemporaryDirectory() as name:
        for seed in range(runs):
            for size, verdicts in counts.items():
                options = {"seed": seed, "time_limit": 25, "rate": 40, **MODES[seed // len(WORKLOADS) % len(MODES)]}
                plan = plan_run(make_spec(WORKLOADS[seed % len(WORKLOADS)], epoch_size=size, **options))
                folder = RunFolder.create(Path(name), "run", str(seed))
                write_spec(folder, plan.spec, plan.cluster)
                failure = record_run(plan, folder).failure
                results, _ = check_run(check_of(plan.spec), folder, reuse=True)
                verdicts[results.valid] += 1
                epochs += results.details_of("epochs").get("epochs", 0)
                if failure or results.valid is not True:
                    notes = [
                        f"{each.checker}: {each.note or each.counts}"
                        for each in results.verdicts
                        if each.valid is not True
                    ]
                    print(f"{plan.spec.command_line()}\n  {failure or notes}", flush=True)
                shutil.rmtree(folder.path)
    for size, verdicts in counts.items():
        title = f"{epochs} epochs of {size} operations" if size else "without epochs"
        print(f"{title}: {verdicts[True]} valid, {verdicts['unknown']} unknown, {verdicts[False]} invalid")
    if any(verdicts[False] for verdicts in counts.values()):
        sys.exit("a sound cluster has an anomaly")


if __name__ == "__main__":
    if sys.argv[1:2] == ["run"]:
        watch(*sys.argv[1:])
    elif sys.argv[1:2] == ["seeds"]:
        seeds(int(sys.argv[2]))
    else:
        with tempfile.TemporaryDirectory() as temporary:
            generate(RunFolder(Path(temporary)), int(sys.argv[1]) if sys.argv[1:] else 2 * LONG_RUN)
            watch("check", temporary)
