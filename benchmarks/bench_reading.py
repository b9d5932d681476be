"""CPU seconds and memory of reading a history into columns in a fresh process: JSON lines, EDN, history.txt and CSV.

    python benchmarks/bench_reading.py [OPERATIONS ...]        (default: 100000 1000000)

Goals for 1,000,000 operations (2,000,000 entries): registers as JSON lines at most 4 s, list-append at most 12 s, EDN
at most twice as much, all below 1 GB. Of the registers, 100 of them, 32 clients read, write and compare-and-set;
a transaction has 1 to 5 micro-operations, and each key gets 32 writes.
"""

import random
import resource
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from itertools import accumulate
from pathlib import Path

import msgspec
from foreign_files import write_csv, write_text
from verdicts import confirm

from quorumquake.checkers.register.columns import RegisterEncoder
from quorumquake.checkers.txn.columns import ListAppendEncoder, RwRegisterEncoder
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.history.edn_writer import edn_line
from quorumquake.harness.history.history import History

CLIENTS = 32
SUFFIXES = ("jsonl", "edn", "txt", "csv")


def registers(rng: random.Random, count: int) -> Iterator[tuple[str, list, list]]:
    state: list[int | None] = [None] * 100
    for number in range(count):
        key = rng.randrange(100)
        f = rng.choice(("read", "write", "cas"))
        if f == "read":
            yield f, [key, None], [key, state[key]]
            continue
        value = [state[key], number] if f == "cas" else number
        state[key] = number
        yield f, [key, value], [key, value]


def lists(rng: random.Random, count: int) -> Iterator[tuple[str, list, list]]:
    fresh = iter(range(1 << 60))
    active: list[tuple[int, list[int]]] = [(next(fresh), []) for _ in range(10)]
    for _ in range(count):
        asked, done = [], []
        for _ in range(rng.randint(1, 5)):
            place = rng.randrange(10)
            key, elements = active[place]
            if rng.random() < 0.5:
                asked.append(["r", key, None])
                done.append(["r", key, list(elements)])
                continue
            elements.append(len(elements) + 1)
            asked.append(["append", key, elements[-1]])
            done.append(asked[-1])
            if len(elements) == 32:
                active[place] = (next(fresh), [])
        yield "txn", asked, done


def blind_writes(rng: random.Random, count: int) -> Iterator[tuple[str, list, list]]:
    def of_register(f: str, key: int, value: list | int | None) -> list:
        return ["w", key, value] if f == "append" else ["r", key, value[-1] if value else None]

    for f, asked, done in lists(rng, count):
        yield f, [of_register(*each) for each in asked], [of_register(*each) for each in done]


KINDS = {
    "register": (registers, RegisterEncoder),
    "list-append": (lists, ListAppendEncoder),
    "rw-register": (blind_writes, RwRegisterEncoder),
}


def main(sizes: list[int]) -> None:
    print(f"{'history':<12} {'operations':>10} {'format':>6} {'file MB':>8} {'CPU s':>8} {'peak MB':>8}")
    for kind in KINDS:
        for size in sizes:
            with tempfile.TemporaryDirectory() as name:
                generate(Path(name), kind, size)
                write_text(Path(name) / "history.jsonl", Path(name) / "history.txt")
                write_csv(Path(name) / "history.jsonl", Path(name) / "history.csv")
                for suffix in SUFFIXES:
                    path = Path(name) / f"history.{suffix}"
                    done = subprocess.run(
                        [sys.executable, __file__, "--measure", kind, str(path)],
                        check=True,
                        stdout=subprocess.PIPE,
                        text=True,
                    )
                    cpu, peak = done.stdout.split()
                    megabytes = path.stat().st_size >> 20
                    print(f"{kind:<12} {size:>10} {suffix:>6} {megabytes:>8} {cpu:>8} {peak:>8}", flush=True)


def generate(folder: Path, kind: str, size: int) -> None:
    """Operations one after the other, but of 32 processes, which are open all at once."""
    rng = random.Random(size)
    with (folder / "history.jsonl").open("wb") as json, (folder / "history.edn").open("wb") as edn:
        for op in entries(rng, KINDS[kind][0](rng, size)):
            json.write(msgspec.json.encode(op) + b"\n")
            edn.write(edn_line(op))


def entries(rng: random.Random, operations: Iterator[tuple[str, list, list]], clients: int = CLIENTS) -> Iterator[Op]:
    times = accumulate(iter(lambda: rng.randrange(100_000), -1))
    running: dict[int, tuple[str, list]] = {}
    index = 0
    for f, asked, done in operations:
        process = rng.randrange(clients)
        if process in running:
            before, value = running.pop(process)
            yield Op(index, next(times), process, OK, before, value)
            index += 1
        yield Op(index, next(times), process, INVOKE, f, asked)
        index += 1
        running[process] = (f, done)
    for process, (f, value) in running.items():
        yield Op(index, next(times), process, OK, f, value)
        index += 1


def measure(kind: str, path: Path) -> None:
    """Print the CPU seconds of the whole process, and its peak in MB."""
    History.load(path, KINDS[kind][1]())
    usage = resource.getrusage(resource.RUSAGE_SELF)
    print(f"{usage.ru_utime + usage.ru_stime:.2f} {usage.ru_maxrss // 1024}")
    confirm(path)


if __name__ == "__main__":
    if sys.argv[1:2] == ["--measure"]:
        measure(sys.argv[2], Path(sys.argv[3]))
    else:
        main([int(argument) for argument in sys.argv[1:]] or [100_000, 1_000_000])
