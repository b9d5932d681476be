"""CPU seconds of the whole command `quorumquake check`, beside other checkers.

    python benchmarks/bench_peers.py [--alone] [--keep FOLDER] [--only WORD] [--tries N] [OPERATIONS]

It prints the table of docs/results.md. quorumquake checks each history twice: from JSON lines alone, and
with the ``columns.bin`` that a run records beside them. The histories are those of ``bench_transactions.py`` and
``bench_registers.py``. AWDIT (https://github.com/lassemoldrup/AWDIT) gets them in its own format, if `awdit` is on the
PATH. Porcupine gets the JSON lines, if Go can build ``benchmarks/porcupine``. Other programs disturb the times, so
compare them only within one run of this script.
"""

import argparse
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
AWDIT_LEVELS: Final = (  # the title, our model, its level
    ("read committed", "read-committed", "read-committed"),
    ("read atomic", "read-atomic", "read-atomic"),
    ("causal", "transactional-causal", "causal"),
)
LONG_S: Final = 8  # a longer command is not tried again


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


class Row(NamedTuple):
    """A check of JSON lines, and the same check by another tool, if there is one."""

    title: str
    own: Command
    peer_name: str = ""
    peer: Command | None = None

    @property
    def from_columns(self) -> Command:
        """Our check of the same history with its ``columns.bin``."""
        return self.own._replace(file=self.own.file._replace(suffix="columns"))


def main(folder: Path, size: int, *, alone: bool, only: str, tries: int) -> None:
    peers = (None, None) if alone else (shutil.which("awdit"), build_porcupine(folder))
    rows = [row for row in all_rows(size, *peers) if only in f"{row.title} {row.peer_name}"]
    provide(folder, [command.file for row in rows for command in (row.own, row.from_columns, row.peer) if command])
    print("| history and model | from JSON | from `columns.bin` | other tool |\n|---|---|---|---|")
    for row in rows:
        from_json, from_columns = (best_time(command, folder, tries) for command in (row.own, row.from_columns))
        peer = f"{row.peer_name}: {best_time(row.peer, folder, tries):.1f} s " if row.peer else ""
        print(f"| {row.title} | {from_json:.1f} s | {from_columns:.1f} s | {peer}|", flush=True)


def all_rows(size: int, awdit: str | None, porcupine: str | None) -> Iterator[Row]:
    file = File("rw-register", size)
    for title, model, level in AWDIT_LEVELS:
        peer = Command((awdit, "check", "-i", level), file._replace(suffix="plume"), "Consistent.") if awdit else None
        yield Row(f"rw-register, {title}", Command((*CHECK, "--model", model), file), "AWDIT", peer)
    file = File("registers", size)
    peer = Command((porcupine,), file) if porcupine else None
    yield Row("registers, linearizable", Command(CHECK, file), "Porcupine", peer)
    yield Row("list-append, strict serializable", Command(CHECK, File("list-append", size)))
    causal = (*CHECK, "--model", "transactional-causal")
    yield Row(f"rw-register, causal, {PROCESSES:,} clients", Command(causal, File("crowd", size)))
    yield Row("the same with a stale read", Command(causal, File("crowd-stale", size)))


def best_time(command: Command, folder: Path, tries: int) -> float:
    """Return the least CPU seconds of several tries."""
    times = [measure(command, folder)]
    while len(times) < tries and times[0] < LONG_S:
        times.append(measure(command, folder))
    return min(times)


def measure(command: Command, folder: Path) -> float:
    """Return the CPU seconds of a command with its children; exit with an error unless it finds its history valid."""
    words: Sequence[str] = [*command.words, str(command.file.path(folder))]
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        assert process.stdout is not None
        output = process.stdout.read()
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode or command.says not in output:
        sys.exit(f"{' '.join(words)} must find the history valid: exit code {process.returncode}\n{output[-2000:]}")
    return usage.ru_utime + usage.ru_stime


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
