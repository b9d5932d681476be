"""The peak memory of `check` and `report`, beside the estimate of `harness/check/memory_estimate.py`.

    python benchmarks/bench_memory.py [OPERATIONS [NAME ...]]        (default: 200000, all kinds)

A NAME is a kind of history, for which the script writes a valid file, or `run:WORKLOAD` for a simulated run. The
figures leave out the peak of the same check on 200 operations. Goal: for a check of more than 100 MB, the estimate is
within a third of the peak.
"""

import multiprocessing
import os
import random
import subprocess
import sys
import tempfile
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import bench_check
import bench_reading
import bench_registers
import bench_transactions
import msgspec

from quorumquake.harness.check.file_memory import need_of_file
from quorumquake.harness.check.memory_estimate import REPORT, need_of_run
from quorumquake.harness.history.run_folder import COLUMNS, HISTORY
from quorumquake.harness.history.source import Source
from quorumquake.harness.system.memory import MB

Calls = Iterator[tuple[str, Any, Any]]  # f, the value of the invocation, and that of the completion
SMALLEST = 200  # operations
RATE = 250  # operations a second of a simulated run


def bank_totals(rng: random.Random, size: int) -> Calls:
    balances = dict.fromkeys(map(str, range(8)), size)
    for _ in range(size):
        if rng.random() < 0.5:
            yield "read", None, dict(balances)
            continue
        source, target = rng.sample(range(8), 2)
        balances[str(source)] -= 1
        balances[str(target)] += 1
        transfer = {"from": source, "to": target, "amount": 1}
        yield "transfer", transfer, transfer


def kv(rng: random.Random, size: int) -> Calls:
    state = [""] * 100
    for number in range(size):
        key, f = rng.randrange(100), rng.choice(("get", "get", "put", "append", "append"))
        if f == "get":
            yield f, [key, None], [key, state[key]]
            continue
        state[key] = f"{state[key] if f == 'append' else ''}x{number}y"
        yield f, [key, f"x{number}y"], [key, f"x{number}y"]


def set_(reads: int, _: random.Random, size: int) -> Calls:
    for number in range(size):
        yield "add", number, number
        if (number + 1) % (size // reads) == 0:
            yield "read", None, list(range(number + 1))


def counter(_: random.Random, size: int) -> Calls:
    for number in range(size // 2):
        yield "add", 1, 1
        yield "read", None, number + 1


def queue(rng: random.Random, size: int) -> Calls:
    waiting: deque[int] = deque()
    for number in range(size):
        if waiting and rng.random() < 0.5:
            yield "dequeue", None, waiting.popleft()
        else:
            waiting.append(number)
            yield "enqueue", number, number
    yield "drain", None, list(waiting)


def timestamps(_: random.Random, size: int) -> Calls:
    return (("timestamp", None, number) for number in range(size))


def lock(_: random.Random, size: int) -> Calls:
    return ((("acquire", "release")[number % 2], None, None) for number in range(size))


def write_calls(calls: Callable[[random.Random, int], Calls], folder: Path, size: int) -> None:
    """Write operations that take effect when they are invoked. One process uses the lock."""
    rng = random.Random(size)
    with (folder / HISTORY).open("wb") as file:
        for op in bench_reading.entries(rng, calls(rng, size), 1 if calls is lock else bench_reading.CLIENTS):
            file.write(msgspec.json.encode(op) + b"\n")


def write_transactions(kind: str, folder: Path, size: int) -> None:
    bench_transactions.generate(folder / HISTORY, kind, size, invalid=False)


WRITERS: dict[str, Callable[[Path, int], object]] = {
    "list-append": partial(write_transactions, "list-append"),
    "rw-register": partial(write_transactions, "rw-register"),
    "bank": bench_check.generate,
    "register": partial(bench_registers.generate, keys=100, clients=32, options=[]),
    "bank-totals": partial(write_calls, bank_totals),
    "kv": partial(write_calls, kv),
    "set": partial(write_calls, partial(set_, 50)),
    "counter": partial(write_calls, counter),
    "queue": partial(write_calls, queue),
    "timestamps": partial(write_calls, timestamps),
    "lock": partial(write_calls, lock),
}


def main(size: int, names: list[str]) -> None:
    print(f"{'history':<16} {'operations':>10} {'check MB':>9} {'estimate':>9} {'report MB':>10} {'estimate':>9}")
    for name in names:
        with tempfile.TemporaryDirectory() as small, tempfile.TemporaryDirectory() as large:
            start = peak_of("check", write(name, Path(small), SMALLEST))
            target = write(name, Path(large), size)
            check, report = ((peak_of(command, target) - start) / MB for command in ("check", "report"))
            if target.is_dir():
                need = need_of_run(Source.open(target / HISTORY), name.removeprefix("run:"))
            else:
                need = need_of_file(Source.open(target), None)
        figures = f"{check:>9.0f} {need / MB:>9.0f} {report:>10.0f} {(need + REPORT) / MB:>9.0f}"
        print(f"{name:<16} {size:>10} {figures}", flush=True)


def write(name: str, folder: Path, size: int) -> Path:
    """Return a new file or run folder. Another process writes it, because children inherit the peak of this one."""
    if name.startswith("run:"):
        load = ("--rate", RATE, "--time-limit", size / RATE)
        peak_of("run", name.removeprefix("run:"), "--seed", 1, "--nemesis", "none", *load, "--out", folder)
        return next(folder.glob("*/[0-9]*"))
    writer = multiprocessing.Process(target=WRITERS[name], args=(folder, size))
    writer.start()
    writer.join()
    (folder / COLUMNS).unlink(missing_ok=True)
    return folder / HISTORY


def peak_of(*words: object) -> int:
    """Return the peak memory of a command and its children in bytes. Exit unless its exit code is 0."""
    command = [sys.executable, "-m", "quorumquake", *map(str, words)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status:
        sys.exit(f"{' '.join(command)} ended with the exit code {os.waitstatus_to_exitcode(status)}")
    return usage.ru_maxrss * (1 if sys.platform == "darwin" else 1024)


if __name__ == "__main__":
    main(int(sys.argv[1]) if sys.argv[1:] else 200_000, sys.argv[2:] or list(WRITERS))
