"""CPU seconds of the whole command `quorumquake check`, beside other checkers, other formats and shorter histories.

    python benchmarks/bench_peers.py [--alone] [--keep FOLDER] [--only WORD] [--tries N] [OPERATIONS]

It prints a table in Markdown, with the ratio and the goal of each row. The histories are those of
``bench_transactions.py`` and ``bench_registers.py``. The peers get the same operations in their own format: AWDIT
(https://github.com/lassemoldrup/AWDIT) if `awdit` is on the PATH, and Porcupine if Go can build
``benchmarks/porcupine``. Other programs disturb the times, so only the ratios within one run of this script count.
"""

from __future__ import annotations

import argparse
import functools
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from peer_histories import PROCESSES, File, provide

CHECK: Final = (sys.executable, "-m", "quorumquake", "check")
AWDIT: Final = (  # the work, our model, its level, the goal
    ("read committed", "read-committed", "read-committed", 0.8),
    ("read atomic", "read-atomic", "read-atomic", 1),
    ("causal", "transactional-causal", "causal", 0.35),
)
LONG_S: Final = 8  # a row with a longer command is not tried again


class Command(NamedTuple):
    """A command for a valid history.

    Attributes:
        words: all but the last argument.
        file: the last argument.
        says: what it must print, if its exit code does not tell the verdict.
    """

    words: tuple[str, ...]
    file: File
    says: str = ""


class Usage(NamedTuple):
    """What a command took, with its child processes: CPU seconds, and the peak memory of the largest one."""

    seconds: float
    megabytes: int


class Row(NamedTuple):
    """Two commands side by side.

    Attributes:
        work: what the first one does.
        own: the first one.
        beside: what the second one is.
        other: the second one; None if its program is missing.
        goal: the greatest ratio of their times.
        of_memory: whether the goal also holds for their memory.
    """

    work: str
    own: Command
    beside: str
    other: Command | None
    goal: float
    of_memory: bool = False


def main(folder: Path, size: int, *, alone: bool, only: str, tries: int) -> None:
    peers = (None, None) if alone else (shutil.which("awdit"), build_porcupine(folder))
    rows = [row for row in (*beside_peers(size, *peers), *beside_itself(size)) if only in f"{row.work} {row.beside}"]
    provide(folder, [command.file for row in rows for command in (row.own, row.other) if command])
    measured = functools.cache(lambda command, _try: measure(command, folder))
    print("| work | quorumquake | beside | | ratio | goal |\n|---|---|---|---|---|---|")
    for row in rows:
        pairs: list[list[Usage]] = []
        while not pairs or (len(pairs) < tries and max(pairs[0]).seconds < LONG_S):
            pairs.append([measured(command, len(pairs)) for command in (row.own, row.other) if command])
        print(line_of(row, *map(min, zip(*pairs, strict=True))), flush=True)


def beside_peers(size: int, awdit: str | None, porcupine: str | None) -> Iterator[Row]:
    file = File("rw-register", size)
    for work, model, level, goal in AWDIT:
        peer = Command((awdit, "check", "-i", level), file._replace(suffix="plume"), "Consistent.") if awdit else None
        yield Row(f"rw-register, {work}", Command((*CHECK, "--model", model), file), "AWDIT", peer, goal)
    file = File("registers", size)
    peer = Command((porcupine,), file) if porcupine else None
    yield Row("registers, linearizable", Command(CHECK, file), "Porcupine", peer, 0.18)


def beside_itself(size: int) -> Iterator[Row]:
    for name in ("registers", "list-append"):
        edn, json = (Command(CHECK, File(name, size, suffix)) for suffix in ("edn", "jsonl"))
        yield Row(f"{name} in EDN", edn, "JSON lines", json, 2)
    for name, work in (
        ("crowd", f"causal, {PROCESSES:,} processes"),
        ("crowd-stale", "causal, the same, a stale read"),
    ):
        long, short = (Command((*CHECK, "--model", "transactional-causal"), File(name, n)) for n in (size, size // 10))
        yield Row(work, long, f"{size // 10:,} operations", short, 12)
    for name in ("registers", "list-append"):
        json = Command(CHECK, File(name, size // 5))
        for suffix, form in (("txt", "history.txt"), ("csv", "CSV")):
            own = Command(CHECK, File(name, size // 5, suffix))
            yield Row(f"{name} in {form}, {size // 5:,}", own, "JSON lines", json, 2, of_memory=True)


def line_of(row: Row, own: Usage, other: Usage | None = None) -> str:
    """Return a line of the table."""

    def text(usage: Usage) -> str:
        return f"{usage.seconds:.1f} s" + f"; {usage.megabytes} MB" * row.of_memory

    if other is None:
        return f"| {row.work} | {text(own)} | {row.beside} | not measured | | {row.goal:g} |"
    ratios = [own.seconds / other.seconds, *[own.megabytes / other.megabytes] * row.of_memory]
    ratio, goal = "; ".join(f"{each:.2f}" for each in ratios), f"{row.goal:g}" + ", missed" * (max(ratios) > row.goal)
    return f"| {row.work} | {text(own)} | {row.beside} | {text(other)} | {ratio} | {goal} |"


def measure(command: Command, folder: Path) -> Usage:
    """Run a command; exit with an error unless it finds its history valid."""
    words: Sequence[str] = [*command.words, str(command.file.path(folder))]
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        assert process.stdout is not None
        output = process.stdout.read()
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode or command.says not in output:
        sys.exit(f"{' '.join(words)} must find the history valid: exit code {process.returncode}\n{output[-2000:]}")
    return Usage(usage.ru_utime + usage.ru_stime, usage.ru_maxrss // 1024)


def build_porcupine(folder: Path) -> str | None:
    """Return the program that gives our JSON lines to Porcupine; None if Go cannot build it."""
    program, go = str(folder.resolve() / "porcupine"), shutil.which("go")
    source = Path(__file__).parent / "porcupine"
    if go is None or subprocess.run([go, "build", "-o", program, "."], cwd=source, check=False).returncode:
        return None
    return program


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("size", metavar="OPERATIONS", type=int, nargs="?", default=1_000_000)
    parser.add_argument("--alone", action="store_true", help="without AWDIT and Porcupine")
    parser.add_argument("--keep", metavar="FOLDER", type=Path, help="keep the histories there, and use them again")
    parser.add_argument("--only", metavar="WORD", default="", help="only the rows with this word")
    parser.add_argument("--tries", metavar="N", type=int, default=3, help="of short commands; the best one counts")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        kept = given.keep or Path(temporary)
        kept.mkdir(parents=True, exist_ok=True)
        main(kept, given.size, alone=given.alone, only=given.only, tries=given.tries)
